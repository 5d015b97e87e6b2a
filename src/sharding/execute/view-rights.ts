/** Reads the tables of a view that has been replaced by its query as the view's owner would. */
import { quoteIdent } from '../../engine/quote.ts';
import { lookUp } from '../catalog/tables.ts';
import { FULL_VIEW, READ_FULL_VIEW } from '../catalog/views.sql.ts';
import { beginIsolated } from '../commit/snapshot.ts';
import { fromReadAll } from '../compat.ts';
import { GTM, notSupported, onAll } from '../nodes.ts';
import type { Part, WithParts } from '../plan/planner.ts';
import type { Context } from '../session/context.ts';

/**
 * Returns the parts of a plan for the current role, in the open transaction.
 * @throws if the role may not run the statement, or can't get the rows that an owner sees
 */
export async function withViewRights(
  { source, parts }: WithParts,
  context: Context,
): Promise<Part[]> {
  const { transaction, database } = context;
  const viewed = parts.filter(({ through }) => through !== undefined);
  if (viewed.length === 0 || !context.analyst().tables.isCurrent) return parts;
  await beginIsolated(context);
  const { backend: gtm } = await transaction.reach(GTM);
  const calls = viewed.map(
    ({ through }) => `pg_catalog.pgxc_view_rights(${through!.view.oid}, ${through!.table.oid})`,
  );
  // EXPLAIN checks all privileges, those on the views and those of their owners.
  const [rights = []] = await gtm.run(`select ${calls.join(', ')}; explain (costs off) ${source}`);
  return onAll(
    parts.map(async (part) => {
      const right = rights[viewed.indexOf(part)];
      if (right === undefined || right === 'reader') return part;
      const { view, table } = part.through!;
      const refusal = notSupported(
        `view "${view.name}" cannot read table "${table.name}" with the rights of its owner`,
        'Give the view an owner to whom row security does not apply, or the option security_invoker.',
      );
      if (right === 'none') throw refusal;
      const withRights = new Map<string, string>();
      for (const node of part.nodes) {
        const { backend } = await transaction.on(node);
        const proof = await database.proofs.for(node, backend);
        if (proof === null) throw refusal;
        const [[fullView, readAll] = []] = await backend.run(
          `${proof}; select case when pg_catalog.to_regclass(name) is not null then name end, pg_catalog.to_regproc('pg_catalog.pgxc_read_all')
          from pg_catalog.concat('${FULL_VIEW}', ${lookUp(table)}) as name`,
        );
        const query = fullView ? fromFullView(part, fullView) : readAll && fromReadAll(part);
        if (!query) throw refusal;
        withRights.set(node, query);
      }
      return { ...part, withRights };
    }),
  );
}

/** The reader's conditions are left out, because they would see rows that the view hides. */
function fromFullView({ columns, through }: Part, fullView: string): string {
  const list = columns.map(({ name }) => `(whole).${quoteIdent(name)}`);
  return `${READ_FULL_VIEW} select ${list.join(', ')} from ${fullView}${through!.isOnly ? ' where is_own' : ''}`;
}
