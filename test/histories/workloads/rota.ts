/** Serializable transactions, in each of which a doctor leaves if the other one of the pair is on call. */
import { checkRota, type RotaFacts } from '../checks/rota.ts';
import type { Placement, Workload } from './workload.ts';

const PAIRS = 500;

export function rota(placement: Placement): Workload<RotaFacts> {
  const name = `${placement}_rota`;
  // The doctors of every other pair share a ward, and so a datanode.
  const fill = `insert into ${name} (ward, doctor)
    select case when i % 4 = 1 then i - 1 else i end, i from generate_series(0, ${2 * PAIRS - 1}) i`;
  const wardOf = (doctor: number): number => (doctor % 4 === 1 ? doctor - 1 : doctor);
  const columns = 'ward int, doctor int, left_in int, primary key (ward, doctor)';
  return {
    name,
    tables: [{ name, columns, placement, fill }],
    step: (session) => {
      // All sessions work on the same pair, and move on together.
      const first = 2 * (Math.floor(session.history.length / 4) % PAIRS);
      const pair = [first, first + 1];
      const doctor = session.random(4) === 0 ? null : session.pick(pair);
      const isOnOneNode =
        placement === 'distributed' ? wardOf(first + 1) === first : doctor === null;
      const mayFail = isOnOneNode ? ['40001'] : ['40001', '0A000'];
      const onCall = `select doctor from ${name} where left_in is null and`;
      const one = 'ward = $1 and doctor = $2';
      return session.transaction(
        { kind: doctor === null ? 'look' : 'leave', mayFail },
        async (facts) => {
          const found: unknown[] = [];
          if (!isOnOneNode && session.random(2) === 0)
            found.push(...(await session.ask(`${onCall} doctor in ($1, $2)`, ...pair)));
          else
            for (const each of pair)
              found.push(...(await session.ask(`${onCall} ${one}`, wardOf(each), each)));
          if (doctor === null || found.length < 2) return;
          facts.leaves = doctor;
          const sql = `update ${name} set left_in = $3 where ${one}`;
          await session.ask(sql, wardOf(doctor), doctor, facts.id);
        },
        'serializable',
      );
    },
    // A change of a replicated table needs several nodes.
    advances: ({ leaves }) => placement === 'replicated' || leaves !== undefined,
    check: async (history, connection) =>
      checkRota(
        history,
        await connection.rows(`select doctor, left_in from ${name} where left_in is not null`),
      ),
  };
}
