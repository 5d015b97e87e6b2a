/** Parent and child rows. The children are always distributed. */
import { DatabaseError } from 'pg';
import { checkCascade, type CascadeFacts } from '../checks/cascade.ts';
import { checkCleanUp, type CleanUpFacts } from '../checks/clean-up.ts';
import type { Placement, Workload } from './workload.ts';

const FOREIGN_KEY_VIOLATION = '23503';
const PARENTS = 100;

/** No foreign key protects these parents, and most children are on another datanode. */
export function cleanUp(placement: Placement): Workload<CleanUpFacts> {
  const name = `${placement}_clean_up`;
  const children = `${name}_children`;
  return {
    name,
    tables: [
      { name, columns: 'id int primary key', placement },
      { name: children, columns: 'id int primary key, parent int', placement: 'distributed' },
    ],
    step: (session) => {
      if (session.number === 0)
        // The guide allows 40001 for a slow statement of this kind in a transaction block.
        return session.either(
          { kind: 'clean', cleans: null, mayFail: ['40001'] },
          async (facts) => {
            const rows = await session.ask<[number]>(`delete from ${name} p
            where not exists (select from ${children} c where c.parent = p.id) returning id`);
            facts.cleans = rows.flat();
          },
        );
      const previous = session.history.findLast((one) => one.session === session.number);
      const releases = previous?.outcome === 'committed' ? previous.creates : undefined;
      if (releases && session.random(3) > 0)
        return session.either({ kind: 'release', releases }, () =>
          session.ask(`delete from ${children} where parent in ($1, $2)`, ...releases),
        );
      return session.transaction({ kind: 'create' }, async (facts) => {
        const ids = (facts.creates = [facts.id, -facts.id]);
        await session.ask(`insert into ${name} (id) values ($1), ($2)`, ...ids);
        await session.ask(`insert into ${children} (id, parent) values ($1, $2), ($2, $1)`, ...ids);
      });
    },
    advances: ({ cleans }) => (cleans?.length ?? 0) > 0,
    check: async (history, connection) =>
      checkCleanUp(history, {
        parents: await connection.column(`select id from ${name}`),
        used: await connection.column(`select parent from ${children}`),
      }),
  };
}

/** The children of a replicated parent are on all datanodes. */
export function cascade(placement: Placement): Workload<CascadeFacts> {
  const name = `${placement}_cascade`;
  const children = `${name}_children`;
  const columns = ['id int', `parent int references ${name} on delete cascade`];
  if (placement === 'distributed') columns.reverse();
  const fill = `insert into ${name} (id) select generate_series(0, ${PARENTS - 1})`;
  return {
    name,
    tables: [
      { name, columns: 'id int primary key, visits int default 0', placement, fill },
      { name: children, columns: columns.join(), placement: 'distributed' },
    ],
    step: (session) => {
      // All sessions work on the same two parents, and move on together.
      const parent = (Math.floor(session.history.length / 8) + session.random(2)) % PARENTS;
      const choice = session.random(6);
      if (choice === 0)
        return session.transaction({ kind: 'remove', parent }, async (facts) => {
          const found = await session.ask(
            `select id from ${name} where id = $1 for update`,
            parent,
          );
          facts.misses = found.length === 0;
          if (facts.misses) return;
          const sql = `select id from ${children} where parent = $1`;
          facts.removes = (await session.ask<[number]>(sql, parent)).flat();
          await session.ask(`delete from ${name} where id = $1`, parent);
        });
      if (choice === 1)
        return session.either({ kind: 'visit', parent }, async (facts) => {
          const sql = `update ${name} set visits = visits + 1 where id = $1 returning id`;
          facts.misses = (await session.ask(sql, parent)).length === 0;
        });
      const plan = { kind: 'add', parent, adds: true, mayFail: [FOREIGN_KEY_VIOLATION] };
      return session.either(plan, (facts) =>
        session
          .ask(`insert into ${children} (id, parent) values ($1, $2)`, facts.id, parent)
          .catch((error: unknown) => {
            facts.misses = error instanceof DatabaseError && error.code === FOREIGN_KEY_VIOLATION;
            throw error;
          }),
      );
    },
    advances: ({ removes }) => (removes?.length ?? 0) > 0,
    check: async (history, connection) =>
      checkCascade(history, {
        parents: await connection.column(`select id from ${name}`),
        children: await connection.rows(`select id, parent from ${children}`),
      }),
  };
}
