/** A table is filled and indexed with its owner's rights, so a superuser's must not have others' code. */
import type { Undone } from '../../model/mistake.ts';
import { PgorbitError } from '../../system/errors.ts';
import { foreignAuthorOf } from '../foreign-code.ts';
import { quoteIdent } from '../quote.ts';
import { oidsIn, tableKey, type Gone } from './objects.ts';
import { oidArray, type Session } from './session.ts';

/**
 * Gives each such partition to the ordinary role that owns its root, on the copy and in `objects`.
 * @throws `unsafe` for any other such table
 */
export async function reassignUnsafeTables(
  copy: Session,
  objects: Gone[],
): Promise<Undone['missing']> {
  const tables = new Map(
    objects.filter(({ kind }) => kind === 'table').map((one) => [one.key, one]),
  );
  const unsafe = await copy.rows<{ oid: number; culprit: string; heir: string | null }>(`
    select t.oid::int8, culprit, (select rolname from pg_class root join pg_roles r on r.oid = root.relowner
      where root.oid = pg_partition_root(t.oid) and not rolsuper) as heir
    from pg_class t, lateral (select ${foreignAuthorOf('t.oid')} as culprit offset 0) found
    where t.oid = any(${oidArray(oidsIn('pg_class', tables.keys()))}) and culprit is not null order by 1`);
  const changes: Undone['missing'] = [];
  for (const { oid, culprit, heir } of unsafe) {
    const table = tables.get(tableKey(oid))!;
    const danger = `could run code of role ${culprit} as a superuser`;
    if (heir === null)
      throw new PgorbitError(
        'unsafe',
        `table ${table.name} belongs to ${table.owner}, and ${danger}`,
      );
    await copy.run(`alter table ${table.name} owner to ${quoteIdent(heir)}`);
    changes.push({
      name: `the owner ${table.owner} of table ${table.name}`,
      reason: `it ${danger}, so it now belongs to ${heir}, like its parent`,
    });
    table.owner = heir;
  }
  return changes;
}
