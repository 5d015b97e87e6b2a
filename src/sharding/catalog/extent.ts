/** Which definitions a coordinator has to read again after DDL. Pure. */

export interface Extent {
  /** The OIDs of the only relations that can have changed. With null, all versions are compared. */
  scope: readonly string[] | null;
  /**
   * Parts of the names that objects have lost or got. A definition that contains one is read again
   * although its version is the same. With null, all are.
   */
  renamed: readonly string[] | null;
}

export const ALL_DEFINITIONS: Extent = { scope: null, renamed: null };
export const CHANGED_DEFINITIONS: Extent = { scope: null, renamed: [] };
export const NO_DEFINITIONS: Extent = { scope: [], renamed: [] };

/** With more, a notification would be too long. */
const MOST_ITEMS = 100;
const MOST_RENAMED = 30;

function union(
  a: readonly string[] | null,
  b: readonly string[] | null,
  most: number,
): string[] | null {
  const all = a && b && [...new Set([...a, ...b])];
  return all !== null && all.length <= most ? all : null;
}

export const widened = (a: Extent | null, b: Extent): Extent => ({
  scope: union(a === null ? [] : a.scope, b.scope, MOST_ITEMS),
  renamed: union(a === null ? [] : a.renamed, b.renamed, MOST_RENAMED),
});

/** The extent after a rename. Quoting and truncation leave a short run of letters as it is. */
export function afterRenaming(names: readonly string[]): Extent {
  const parts = names.flatMap((name) => /[\p{L}\p{N}_]{1,15}/u.exec(name)?.[0] ?? []);
  return { scope: null, renamed: parts.length === names.length ? parts : null };
}

/**
 * Returns the payload of a notification. It has the word `renamed` only if names may have changed.
 * @param id the others answer with it when they have read the definitions
 * @param xid the gtm's transaction, if it has yet to commit. The others then answer at once.
 */
export const payloadOf = ({ scope, renamed }: Extent, id: string, xid?: string): string =>
  JSON.stringify({ id, xid, scope, ...(renamed?.length !== 0 && { renamed }) });

/** Any role can send a notification, and agents send no JSON. */
export function readPayload(payload: string): { extent: Extent; id: string | null; xid?: string } {
  const isList = (value: unknown, item: RegExp): value is string[] =>
    Array.isArray(value) && value.every((one) => typeof one === 'string' && item.test(one));
  try {
    const { id, xid, scope, renamed = [] } = JSON.parse(payload) as Record<string, unknown>;
    const names = isList(renamed, /./) ? renamed : null;
    const oids = isList(scope, /^\d{1,10}$/) && names?.length === 0 ? scope : null;
    const isValid = oids?.every((oid) => Number(oid) < 2 ** 32) === true;
    return {
      extent: { scope: isValid ? oids : null, renamed: names },
      id: typeof id === 'string' && /^[\w-]+$/.test(id) ? id : null,
      ...(typeof xid === 'string' && { xid }),
    };
  } catch {
    return { extent: payload === '' ? CHANGED_DEFINITIONS : ALL_DEFINITIONS, id: null };
  }
}

/** Returns the SQL for an array of OIDs. */
export const oidArray = (oids: Iterable<string>): string =>
  `'{${[...oids].join()}}'::pg_catalog.oid[]`;
