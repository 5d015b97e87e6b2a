/** Fits the columns of a table that is copied for a statement to the role and to the rows. */
import { quoteIdent } from '../../engine/quote.ts';
import { UpstreamError } from '../../wire/client.ts';
import { beginIsolated } from '../commit/snapshot.ts';
import { GTM, notSupported, onAll } from '../nodes.ts';
import type { Part, WithParts } from '../plan/planner.ts';
import type { Context } from '../session/context.ts';
import { checkPrivileges, deniedColumns } from './stand-ins.ts';
import { withViewRights } from './view-rights.ts';

/** Returns the parts of a plan as they are to be read, in the open transaction. */
export async function partsToRead(plan: WithParts, context: Context): Promise<Part[]> {
  const readable: Part[] = [];
  for (const part of plan.parts) readable.push(await withoutDenied(part, plan.source, context));
  const parts: Part[] = [];
  for (const part of await withViewRights({ ...plan, parts: readable }, context))
    parts.push(await withDomains(part, context));
  return parts;
}

/** A copy has every column whose name the statement contains, so also some that it does not read. */
async function withoutDenied(part: Part, source: string, context: Context): Promise<Part> {
  if (part.copy === undefined || part.through !== undefined) return part;
  const denied = await deniedColumns(part.copy.table, 'select', context);
  if (!part.columns.some(({ name }) => denied.includes(name))) return part;
  await checkPrivileges(source, context);
  const list = part.columns.map(
    ({ name }) => `${denied.includes(name) ? 'null as ' : ''}${quoteIdent(name)}`,
  );
  const columns = part.columns.map((one) =>
    denied.includes(one.name) ? { name: one.name, type: 'pg_catalog.text', collation: null } : one,
  );
  return { ...part, query: `select ${list.join(', ')} ${part.copy.from}`, columns };
}

/**
 * While a domain has a constraint that is NOT VALID, a copy can have the domain only if its rows
 * satisfy the constraint. Otherwise it has the base type.
 */
async function withDomains(part: Part, context: Context): Promise<Part> {
  const { copy, query } = part;
  if (copy === undefined || copy.domains === 'unused') return part;
  const { transaction } = context;
  const lost = copy.table.columns.filter(
    (one) => one.lostDomain != null && part.columns.includes(one),
  );
  await beginIsolated(context);
  const { backend: gtm } = await transaction.reach(GTM);
  const rows = await gtm.run(
    `select attname, pg_catalog.format_type(atttypid, atttypmod) from pg_catalog.pg_attribute
    where attrelid operator(pg_catalog.=) '${copy.table.oid}'`,
  );
  const domains = new Map(lost.map(({ name }) => [name, rows.find(([one]) => one === name)![1]!]));
  const casts = lost.map(
    ({ name, type }) => `pg_catalog.count(${quoteIdent(name)}::${type}::${domains.get(name)})`,
  );
  const check = async (node: string): Promise<unknown> =>
    (await transaction.on(node)).backend.run(`select ${casts.join(', ')} from (${query}) as part`);
  // No constraint of a user may run in a statement that has the rights of a view's owner.
  const isValid =
    part.withRights === undefined &&
    (await transaction.undoable(false, async (undo) => {
      try {
        await onAll(part.nodes.map(check));
        return true;
      } catch (error) {
        if (!(error instanceof UpstreamError) || !error.state.startsWith('23')) throw error;
        await undo();
        return false;
      }
    }));
  if (isValid)
    return {
      ...part,
      columns: part.columns.map((one) => ({ ...one, type: domains.get(one.name) ?? one.type })),
    };
  if (copy.domains === 'wanted') return part;
  throw notSupported(
    'the statement depends on the domain of a copied column, whose rows may violate a constraint that is NOT VALID',
    'Validate the constraint, or drop it.',
  );
}
