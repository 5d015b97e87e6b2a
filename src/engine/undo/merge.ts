/** Writes the SQL with which a person compares a table with its former rows, and merges them. Pure. */
import type { MistakeKind } from '../../model/mistake.ts';
import { quoteLiteral } from '../quote.ts';

export interface Column {
  /** Its name in the table today, as in SQL. */
  name: string;
  /** Its former value in the row `b`, with today's type. */
  former: string;
  isGenerated: boolean;
  isAlwaysIdentity: boolean;
  /** The ascending sequence that it owns. */
  sequence: string | null;
}

export interface Pair {
  table: string;
  beside: string;
  kinds: MistakeKind[];
  /** The IDs of the mistake's transaction and subtransactions. */
  xids: number[];
  lacksXids: boolean;
  /** The columns that both have, and those of them that identify a row, if any do. */
  columns: Column[];
  key: Column[];
  /** The columns that the mistake has dropped. `label` is the name without quotes. */
  dropped: { name: string; label: string; former: string; type: string; isAgain: boolean }[];
  isTable: boolean;
  hasChildren: boolean;
  isReferenced: boolean;
  forcesPolicies: boolean;
  /** Whether it has unique indexes, and nothing that rules out ON CONFLICT. */
  skipsConflicts: boolean;
  hasSeveralKeys: boolean;
  /** Its enabled triggers and rules, and the row triggers of its partitions. `name` begins with the kind. */
  triggers: { name: string; event: Event }[];
}

type Event = 'insert' | 'update' | 'delete';

type Value = Pick<Column, 'name' | 'former'>;

const now = (columns: Value[]): string[] => columns.map(({ name }) => `t.${name}`);
const before = (columns: Value[]): string[] => columns.map(({ former }) => former);
/** Rows are compared as text, because types such as json have no equality. */
const asText = (values: string[]): string => `ROW(${values.join(', ')})::text COLLATE "C"`;
const living = ({ table, hasChildren }: Pair): string => `${hasChildren ? 'ONLY ' : ''}${table} t`;
const sameKey = ({ key }: Pair): string =>
  key.map(({ name, former }) => `t.${name} = ${former}`).join(' AND ');

/** A row that somebody has changed since has another xmin. */
const untouched = ({ xids }: Pair): string => `t.xmin = ANY ('{${xids.join(',')}}')`;

/** Without a key, the nth of some equal rows stands for the nth of them on the other side. */
function paired(pair: Pair, join: string, where = ''): string {
  const numbered = (values: string[], from: string): string =>
    `(SELECT tableoid, ctid, ${asText(values)} AS content, row_number() OVER (PARTITION BY ${asText(values)}) AS n FROM ${from})`;
  return `${pair.beside} b
  JOIN ${numbered(before(pair.columns), `${pair.beside} b`)} earlier ON earlier.ctid = b.ctid
  ${join} ${numbered(now(pair.columns), living(pair) + where)} later ON (later.content, later.n) = (earlier.content, earlier.n)`;
}

/** The rows that only one side has. */
export function compareSql(pair: Pair): string {
  const { columns, dropped } = pair;
  // This works before and after the dropped columns are added again.
  const earlier = [
    ...before(columns),
    ...dropped.map(({ former }) => `to_json(${former}) #>> '{}'`),
  ];
  const later = [
    ...now(columns),
    ...dropped.map(({ label }) => `to_json(t.*) ->> ${quoteLiteral(label)}`),
  ];
  return `WITH earlier AS (SELECT ${asText(earlier)} AS content FROM ${pair.beside} b),
  later AS (SELECT ${asText(later)} AS content FROM ${living(pair)})
SELECT 'before' AS side, * FROM (TABLE earlier EXCEPT ALL TABLE later) lost
UNION ALL SELECT 'now', * FROM (TABLE later EXCEPT ALL TABLE earlier) gained ORDER BY 2, 1;`;
}

/** The former rows `b` that the table lacks. `among` applies without a key, and `same` with one. */
const lacking = (pair: Pair, among: string, same = ''): string =>
  pair.key.length > 0
    ? `${pair.beside} b\n  WHERE NOT EXISTS (SELECT FROM ${living(pair)} WHERE ${sameKey(pair)}${same})`
    : `${paired(pair, 'LEFT JOIN', among)}\n  WHERE later.n IS NULL`;

function insert(pair: Pair, among = '', condition = ''): string {
  const values = [...pair.columns.filter(({ isGenerated }) => !isGenerated), ...pair.dropped];
  const overriding = pair.columns.some((one) => one.isAlwaysIdentity)
    ? ' OVERRIDING SYSTEM VALUE'
    : '';
  return `INSERT INTO ${pair.table} (${values.map(({ name }) => name).join(', ')})${overriding}
  SELECT ${before(values).join(', ')} FROM ${lacking(pair, among)}${condition}${pair.skipsConflicts ? ' ON CONFLICT DO NOTHING' : ''}`;
}

function revert(pair: Pair): string[] {
  if (pair.lacksXids) return [];
  if (pair.key.length === 0) {
    // A DELETE could cascade.
    if (pair.isReferenced) return [];
    const refill = insert(
      pair,
      ` WHERE NOT ${untouched(pair)}`,
      ' AND (SELECT count(*) FROM wrong) > 0',
    );
    return [
      `WITH wrong AS (DELETE FROM ${living(pair)} WHERE ${untouched(pair)} RETURNING 1)\n${refill}`,
    ];
  }
  const values = pair.columns.filter(
    (one) => !one.isGenerated && !one.isAlwaysIdentity && !pair.key.includes(one),
  );
  if (values.length === 0) return [];
  return [
    `UPDATE ${living(pair)} SET ${values.map(({ name, former }) => `${name} = ${former}`).join(', ')}
  FROM ${pair.beside} b WHERE ${sameKey(pair)} AND ${untouched(pair)}`,
  ];
}

function fill(pair: Pair): string {
  const values = pair.dropped.map(({ name, former }) => `${name} = coalesce(t.${name}, ${former})`);
  const from =
    pair.key.length > 0
      ? `${pair.beside} b WHERE ${sameKey(pair)}`
      : `${paired(pair, 'JOIN')}\n  WHERE (t.tableoid, t.ctid) = (later.tableoid, later.ctid)`;
  return `UPDATE ${living(pair)} SET ${values.join(', ')}\n  FROM ${from}`;
}

/** After RESTART IDENTITY, or in a table that was made again, new rows would get the old numbers. */
const advance = ({ columns, beside }: Pair): string[] =>
  columns.flatMap(({ sequence, former }) =>
    sequence === null
      ? []
      : `SELECT setval(${quoteLiteral(sequence)}, max(${former})) FROM ${beside} b
  HAVING max(${former}) > (SELECT last_value - (NOT is_called)::int FROM ${sequence})`,
  );

const wasEmptied = ({ kinds }: Pair): boolean =>
  kinds.includes('truncate') || kinds.includes('drop-table');

function block(body: string): string {
  let tag = '$$';
  while (body.includes(tag)) tag = `$x${tag.slice(1)}`;
  return `DO ${tag} ${body} ${tag}`;
}

const sentence = (text: string): string => quoteLiteral(text.replaceAll(/[\p{C}"]/gu, ''));

const warnOf = (rows: string, text: string): string =>
  block(`DECLARE n bigint := (SELECT count(*) FROM ${rows});
  BEGIN IF n > 0 THEN RAISE WARNING '% %', n, ${sentence(text)}; END IF; END`);

/** Counts the former rows that the insertion has left out, and the transaction's rows that stay. */
function warnings(pair: Pair): string[] {
  const { table, beside, columns, xids } = pair;
  const hasKey = pair.key.length > 0;
  const same = wasEmptied(pair) ? ` AND ${asText(now(columns))} = ${asText(before(columns))}` : '';
  const isNew = hasKey ? ` AND NOT EXISTS (SELECT FROM ${beside} b WHERE ${sameKey(pair)})` : '';
  const leftOut = warnOf(
    lacking(pair, '', same),
    `former rows are left out, because other rows have their unique values. Keep ${beside}`,
  );
  const added = warnOf(
    `${living(pair)} WHERE ${untouched(pair)}${isNew}`,
    `rows that the transaction wrote stay in ${table}. If they are wrong, delete them (their xmin is ${xids.join(' or ')}), and merge again`,
  );
  return hasKey || pair.skipsConflicts ? [leftOut, added] : [added];
}

/** Counts the other former rows that are not back at the end, which warnings() does not cover. */
function skipped(pair: Pair, inserts: boolean): string[] {
  const { table, beside, columns, dropped } = pair;
  const isUpdate = pair.kinds.includes('update');
  const absent = `former rows are not in ${table}: they were changed or deleted, and are skipped. Keep ${beside}`;
  if (pair.key.length === 0) {
    if (inserts && pair.skipsConflicts && dropped.length === 0) return [];
    const filled = dropped.map((one) => ({
      ...one,
      isGenerated: false,
      isAlwaysIdentity: false,
      sequence: null,
    }));
    return [warnOf(lacking({ ...pair, columns: [...columns, ...filled] }, ''), absent)];
  }
  const values = [...((inserts || isUpdate) && !wasEmptied(pair) ? columns : []), ...dropped];
  const differing = warnOf(
    `${living(pair)} JOIN ${beside} b ON ${sameKey(pair)}\n  WHERE ${asText(now(values))} <> ${asText(before(values))}`,
    `rows of ${table} do not have their former values, because a later statement or a trigger has written them. Keep ${beside}`,
  );
  return [
    ...(isUpdate && !inserts ? [warnOf(lacking(pair, ''), absent)] : []),
    ...(values.length > 0 ? [differing] : []),
  ];
}

function triggerRemarks({ table, triggers }: Pair, events: Record<Event, boolean>): string[] {
  const names = new Set(triggers.filter(({ event }) => events[event]).map(({ name }) => name));
  if (names.size === 0) return [];
  return [
    // A line break in a name would end the comment.
    `WARNING: On ${table}, this fires ${[...names].join(', ')}.`.replaceAll(/\p{C}/gu, '?'),
    'That can change these rows and other tables. To avoid it, use ALTER TABLE with DISABLE after BEGIN, and with ENABLE before COMMIT.',
  ];
}

/** Fails if a new row has a former one's key: the rows that referred to that would become its own. */
function guard(pair: Pair): string[] {
  const { table, beside, columns } = pair;
  if (!wasEmptied(pair) || pair.key.length === 0) return [];
  const message = `rows of ${table} have the keys of other rows in ${beside}: give them new keys before you merge`;
  const body = `BEGIN IF EXISTS (SELECT FROM ${living(pair)} JOIN ${beside} b ON ${sameKey(pair)}
  WHERE NOT ${untouched(pair)} AND ${asText(now(columns))} <> ${asText(before(columns))})
  THEN RAISE USING MESSAGE = ${sentence(message)}; END IF; END`;
  return [block(body)];
}

/**
 * Returns null if no statement can tell which rows belong together.
 * @param referenced the tables of the mistake that it refers to, and itself if one refers to it
 */
export function mergeSql(pair: Pair, referenced: Pair[]): string | null {
  const { kinds, dropped, table } = pair;
  if (!pair.isTable || pair.columns.every(({ isGenerated }) => isGenerated)) return null;
  const hasKey = pair.key.length > 0;
  const inserts = wasEmptied(pair) || kinds.includes('delete') ? [insert(pair)] : [];
  // A transaction that has deleted rows may have put others under their keys.
  const reverts = kinds.includes('update') || (inserts.length > 0 && hasKey) ? revert(pair) : [];
  const statements = [
    ...dropped.map(
      ({ name, type }) => `ALTER TABLE ${table} ADD COLUMN IF NOT EXISTS ${name} ${type}`,
    ),
    ...inserts,
    ...reverts,
    // The reset rows may refer to inserted ones, and may have freed the unique values of others.
    ...(reverts.length > 0 && pair.hasSeveralKeys ? inserts : []),
    ...(inserts.length > 0 ? warnings(pair) : []),
    ...(dropped.length > 0 ? [fill(pair)] : []),
    ...(wasEmptied(pair) ? advance(pair) : []),
  ];
  if (statements.length === 0) return null;
  statements.push(...skipped(pair, inserts.length > 0));
  statements.unshift(...referenced.flatMap(guard));
  if (pair.forcesPolicies) statements.unshift('SET LOCAL row_security = off');
  const addsRows = inserts.length > 0 || (reverts.length > 0 && !hasKey);
  const remarks = [
    ...triggerRemarks(pair, {
      insert: addsRows,
      update: dropped.length > 0 || (reverts.length > 0 && hasKey),
      delete: reverts.length > 0 && !hasKey,
    }),
    addsRows && 'This adds the missing rows, also those that were deleted on purpose since.',
    addsRows && pair.skipsConflicts && 'A row whose unique value is in use is left out.',
    addsRows &&
      !hasKey &&
      'The table has no key, so a row that was changed since then exists in both versions.',
    reverts.length > 0 &&
      (hasKey
        ? 'This resets the rows that the transaction wrote, unless their key was changed or they were written again since.'
        : 'It deletes the rows that the transaction wrote, unless they were written again since.'),
    reverts.length === 0 && kinds.includes('update') && 'This does not reset the updated rows.',
    dropped.length > 0 &&
      `This adds the dropped columns without their constraints, and fills their nulls${hasKey ? '' : ' in unchanged rows'}.`,
    dropped.some(({ isAgain }) => isAgain) &&
      'A column of that name exists again. Its values stay, also a default: to overwrite them, remove coalesce().',
  ];
  return [
    ...remarks.filter((remark) => remark !== false).map((remark) => `-- ${remark}`),
    ...['BEGIN', ...statements, 'COMMIT'].map((one) => `${one};`),
  ].join('\n');
}
