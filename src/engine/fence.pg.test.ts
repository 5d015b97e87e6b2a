import { setImmediate } from 'node:timers/promises';
import { spawn } from 'node:child_process';
import { afterAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { sleep } from '../system/lifecycle.ts';
import { fence, postgresProcessesIn } from './fence.ts';
import type { Engine } from './find.ts';
import { identify, isAlive } from '../system/proc.ts';
import { makeInstance, testEngines, type Instance } from './testing/scratch.ts';
import { EVERYTHING } from '../system/testing/long-tests.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';

const home = temporaryFolder(afterAll);
const engines = await testEngines(home);

const cases = engines.flatMap((engine, i) =>
  (EVERYTHING ? [true, false] : [i % 2 === 0]).map(
    (cgroup) => [`${engine.version}, ${cgroup ? 'cgroup' : 'no cgroup'}`, engine, cgroup] as const,
  ),
);

describe.each(cases)('PostgreSQL %s', (_, engine: Engine, withCgroup) => {
  let instance: Instance;
  beforeEach(async () => {
    instance = await makeInstance(home, `f${engine.major}`, engine, { cgroup: withCgroup });
    return () => instance.destroy();
  });
  const fenced = () => fence(instance.dataDir, instance.cgroup);
  const NOTHING = { killed: 0, how: 'nothing-ran' };

  test('no commit is acknowledged after the fence, and no acknowledged commit is lost', async () => {
    const running = await instance.start();
    await instance.ready();
    const admin = instance.connect();
    await admin.query('CREATE TABLE public.t (n int)');
    const seen = { fenced: false, acknowledged: 0, late: 0 };
    const writers = Array.from({ length: 4 }, async () => {
      const sql = instance.connect();
      try {
        for (;;) {
          await sql.query('INSERT INTO public.t VALUES (1)');
          if (seen.fenced) seen.late += 1;
          else seen.acknowledged += 1;
        }
      } catch {
        // The fence closes the connection.
      }
    });
    while (seen.acknowledged < 200) await sleep(5);
    const result = await fenced();
    expect(postgresProcessesIn(instance.dataDir)).toEqual([]);
    // Give the responses that the kernel had already delivered time to be read. Anything after that
    // would be an acknowledgement after the fence.
    await setImmediate();
    await setImmediate();
    seen.fenced = true;
    await Promise.all(writers);
    expect(seen.late).toBe(0);
    expect(result.killed).toBeGreaterThan(5);
    expect(result.how).toBe(instance.cgroup === null ? 'processes' : 'cgroup');
    expect(isAlive(running.id)).toBe(false);
    await running.exited;
    expect(await fenced()).toEqual(NOTHING);

    await instance.start();
    await instance.ready();
    const [row] = await instance
      .connect()
      .query<{ n: number }>('SELECT count(*)::int AS n FROM public.t');
    expect(row!.n).toBeGreaterThanOrEqual(seen.acknowledged);
  });

  test('kills backends that outlive their postmaster, but not a shell in the data directory', async () => {
    const running = await instance.start();
    await instance.ready();
    const sql = instance.connect();
    // This loop does not notice that the postmaster has died, whereas pg_sleep would.
    const busy = sql
      .query('DO $$ BEGIN LOOP END LOOP; END $$', [], { timeoutMs: 60_000 })
      .catch((error: unknown) => error);
    const admin = instance.connect();
    const find = "SELECT pid FROM pg_stat_activity WHERE query LIKE 'DO %' AND state = 'active'";
    const { pid } = await vi.waitUntil(async () => (await admin.query(find))[0], 60_000);
    const id = identify(Number(pid))!;
    const shell = spawn('sleep', ['600'], { cwd: instance.dataDir, stdio: 'ignore' });
    try {
      process.kill(running.id.pid, 'SIGKILL');
      await running.exited;
      expect(isAlive(id)).toBe(true);
      const result = await fenced();
      expect(result.killed).toBeGreaterThan(0);
      expect(isAlive(id)).toBe(false);
      expect(identify(shell.pid!)).not.toBeNull();
      expect(await busy).toBeInstanceOf(Error);
    } finally {
      shell.kill('SIGKILL');
    }
  });

  test('kills nothing if the server is not running', async () => {
    expect(await fenced()).toEqual(NOTHING);
  });
});
