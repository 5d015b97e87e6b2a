/** A job queue, whose workers use FOR UPDATE SKIP LOCKED in the usual forms. */
import { checkQueue, type QueueFacts } from '../checks/queue.ts';
import { now } from '../session.ts';
import type { Placement, Workload } from './workload.ts';

export function queue(placement: Placement): Workload<QueueFacts> {
  const name = `${placement}_queue`;
  return {
    name,
    tables: [{ name, columns: 'id int primary key, worker int', placement }],
    step: (session) => {
      if (session.random(3) === 0)
        return session.either({ kind: 'add jobs' }, (facts) => {
          facts.adds = [0, 1, 2, 3].map((i) => facts.id * 4 + i);
          return session.ask(
            `insert into ${name} (id) values ($1), ($2), ($3), ($4)`,
            ...facts.adds,
          );
        });
      const form = session.pick(['alone', '=', 'in', 'with'] as const);
      const limit = form === '=' ? 1 : 1 + session.random(3);
      const deletes = session.random(2) === 0;
      const free = `select id from ${name} where worker is null
        order by id limit ${limit} for update skip locked`;
      const change = deletes ? `delete from ${name}` : `update ${name} set worker = $1`;
      const sql = {
        alone: free,
        '=': `${change} where id = (${free}) returning id`,
        in: `${change} where id in (${free}) returning id`,
        with: `with free as (${free}) ${change} ${deletes ? 'using' : 'from'} free
          where ${name}.id = free.id returning ${name}.id`,
      }[form];
      const plan = { kind: `take (${form}, ${deletes ? 'delete' : 'update'})`, limit, deletes };
      return session[form === 'alone' ? 'transaction' : 'either'](plan, async (facts) => {
        const mark = deletes ? [] : [facts.id];
        const jobs = (await session.ask<[number]>(sql, ...(form === 'alone' ? [] : mark))).flat();
        facts.got = { jobs, at: now() };
        if (form === 'alone')
          for (const job of jobs)
            await session.ask(`${change} where id = $${mark.length + 1}`, ...mark, job);
      });
    },
    advances: ({ got }) => (got?.jobs.length ?? 0) > 0,
    check: async (history, connection) =>
      checkQueue(history, await connection.rows(`select id, worker from ${name}`)),
  };
}
