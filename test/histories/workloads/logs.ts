/** Transfers, counters and notifications, on rows that list their writers (../checks/logs.ts). */
import { checkLogs, checkNotifications, type LogFacts, type LogRow } from '../checks/logs.ts';
import { now, type Session } from '../session.ts';
import type { Placement, Workload } from './workload.ts';

type Client = Session<LogFacts>;
type Step = (session: Client, table: string) => Promise<void>;

/** Few rows make sessions meet, and these keys are on all three datanodes. */
const KEYS = [0, 1, 2, 3, 4, 5, 6, 7];
const COUNTERS = KEYS.slice(0, 3);

/** Writers lock rows in ascending order, so one server would find no deadlock. */
function twoKeys(session: Client): number[] {
  const low = session.random(KEYS.length - 1);
  return [low, low + 1 + session.random(KEYS.length - 1 - low)];
}

/** Reads rows in one statement, and notes the snapshot. A missing row has no writers. */
async function read(session: Client, facts: LogFacts, table: string, keys: number[], lock = '') {
  const start = now();
  const list = keys.map((_, i) => `$${i + 1}`).join();
  const where = keys.length === 1 ? 'id = $1' : `id in (${list})`;
  const sql = `select id, log from ${table} where ${where} ${lock}`;
  const found = new Map(await session.ask<LogRow>(sql, ...keys));
  const rows = keys.map((key): LogRow => [key, found.get(key) ?? []]);
  const first = session.snapshot && facts.snapshots?.[0];
  if (first) first.rows.push(...rows);
  else (facts.snapshots ??= []).push({ ...(session.snapshot ?? { start, end: now() }), rows });
  return rows;
}

const readAll: Step = (session, table) =>
  session.either({ kind: 'read all' }, (facts) => read(session, facts, table, KEYS));

const readByKey: Step = (session, table) =>
  session.either({ kind: 'read by key' }, async (facts) => {
    for (let i = 0; i < 3; i += 1) await read(session, facts, table, [session.pick(KEYS)]);
  });

const readSum: Step = (session, table) =>
  session.either({ kind: 'sum' }, async (facts) => {
    facts.sum = (await session.ask<[number]>(`select sum(balance)::int from ${table}`))[0]![0];
  });

/** The first statement takes the snapshot of all, even if it reads no table. */
const readRepeatably: Step = (session, table) =>
  session.transaction(
    { kind: 'repeatable read' },
    async (facts) => {
      await session.ask(session.pick(['select now()', `select from ${table} where id = 0`]));

      for (const keys of [[session.pick(KEYS)], [session.pick(KEYS)], KEYS])
        await read(session, facts, table, keys);
    },
    'repeatable read',
  );

const transfer: Step = (session, table) =>
  session.transaction({ kind: 'transfer', appends: twoKeys(session) }, async ({ id, appends }) => {
    const sql = `update ${table} set balance = balance + $2, log = log || $3::int where id = $1`;
    const amount = 1 + session.random(100);
    await session.ask(sql, appends![0]!, -amount, id);
    await session.ask(sql, appends![1]!, amount, id);
  });

/** Computes the new values in the client, so that only the lock or the isolation protects them. */
const count =
  (guard: 'for update' | 'for no key update' | 'advisory lock' | 'repeatable read'): Step =>
  (session, table) => {
    const first = session.pick(COUNTERS);
    // The second row belongs to the first, and makes some commits span two datanodes.
    const appends = [first, first + COUNTERS.length].slice(0, 1 + session.random(2));
    const isRepeatable = guard === 'repeatable read';
    const lock = guard.startsWith('for') ? guard : '';
    return session.transaction(
      { kind: `count with ${guard}`, appends, mayFail: isRepeatable ? ['40001'] : [] },
      async (facts) => {
        if (guard === 'advisory lock')
          await session.ask(`select pg_advisory_xact_lock(hashtext('${table}'), $1)`, first);
        for (const key of appends) {
          const [row] = await read(session, facts, table, [key], lock);
          const log = [...row![1], facts.id];
          await session.ask(`update ${table} set log = $2 where id = $1`, key, log);
        }
      },
      isRepeatable ? guard : undefined,
    );
  };

const increment: Step = (session, table) =>
  session.either({ kind: 'increment', appends: [session.pick(COUNTERS)] }, ({ id, appends }) =>
    session.ask(`update ${table} set log = log || $2::int where id = $1`, appends![0]!, id),
  );

const upsert: Step = (session, table) =>
  session.either({ kind: 'upsert', appends: [session.pick(KEYS)] }, ({ id, appends }) =>
    session.ask(
      `insert into ${table} as old (id, log) values ($1, $2)
        on conflict (id) do update set log = old.log || excluded.log`,
      appends![0]!,
      [id],
    ),
  );

/** Changes two rows in one statement. No other session writes them, so it can't deadlock. */
const announce: Step = (session, table) => {
  const appends = [session.number, KEYS.length - 1 - session.number];
  const sql = `update ${table} set log = log || $3::int where id in ($1, $2)`;
  if (session.random(4) === 0)
    return session.statement({ kind: 'update', appends }, ({ id }) =>
      session.ask(sql, ...appends, id),
    );
  return session.transaction({ kind: 'announce', appends, notifies: true }, async ({ id }) => {
    await session.ask(sql, ...appends, id);
    await session.connection.rows(`notify ${table}, '${id} ${session.pick(appends)}'`);
  });
};

function logs(kind: string, placement: Placement, steps: Step[]): Workload<LogFacts> {
  const name = `${placement}_${kind}`;
  const columns = `id int primary key, balance int default 0, log int[] default '{}'`;
  const fill = `insert into ${name} (id) values (${KEYS.join('), (')})`;
  return {
    name,
    tables: [{ name, columns, placement, ...(steps.includes(upsert) ? {} : { fill }) }],
    step: (session) => session.pick(steps)(session, name),
    advances: ({ appends }) => appends !== undefined,
    check: async (history, connection) => {
      const last = await connection.rows<LogRow>(`select id, log from ${name}`);
      const isComplete = history.every(({ kind: its, error }) => its !== 'listen' || !error);
      return [...checkLogs(history, last), ...checkNotifications(history, last, isComplete)];
    },
  };
}

/** Reads a row as soon as a notification says that it has changed. */
async function listen(session: Client, table: string): Promise<() => Promise<void>> {
  const run = (sql: string): Promise<void> =>
    session.statement({ kind: 'listen' }, () => session.connection.rows(sql));
  let reading = Promise.resolve();
  session.connection.onNotification = (payload) => {
    if (payload === '') return;
    const [id = 0, key = 0] = payload.split(' ').map(Number);
    const plan = { kind: 'listen', heard: { id, at: now() } };
    reading = reading.then(() =>
      session.statement(plan, (facts) => read(session, facts, table, [key])),
    );
  };
  await run(`listen ${table}`);
  return async () => {
    // A session gets its own notification before the answer, and after all earlier ones.
    await (reading = reading.then(() => run(`notify ${table}`)));
    await reading;
  };
}

export function logWorkloads(placement: Placement): Workload<LogFacts>[] {
  const notifications = logs('notifications', placement, [announce, announce, readByKey, readAll]);
  const locked = [count('for update'), count('for no key update'), increment];
  const repeatable = [count('repeatable read'), readRepeatably, readRepeatably, increment];
  return [
    logs('transfers', placement, [transfer, transfer, transfer, readSum, readAll, readByKey]),
    logs('row_locks', placement, [...locked, readByKey]),
    logs('advisory_locks', placement, [count('advisory lock')]),
    logs('repeatable_reads', placement, [...repeatable, transfer]),
    logs('upserts', placement, [upsert, upsert, readAll, readByKey]),
    { ...notifications, watch: (session) => listen(session, notifications.name) },
  ];
}
