/** A lost machine holds nothing on the primary, and leaves events. All settings are the defaults. */
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { upAndJoin } from '../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { targetsOf } from './support/connect.ts';
import { DEBIAN_15, whyNoEngine } from './support/scenes.ts';

const HOSTS = ['h1', 'h2', 'h3'];
const reason = (await whyNoLab()) ?? whyNoEngine(DEBIAN_15);

const STALLED = "-c 'copy (select generate_series(1, 1e9)) to stdout' | sleep 600";
/** What psql does after BEGIN. */
const CLIENTS = {
  idle: "-c '\\! sleep 600'",
  running: "-c 'select pg_sleep(600)'",
  answered: "-c 'select wait_for_cut()' -c '\\! sleep 600'",
  // Earlier kernels probe a closed window only every two minutes.
  ...(existsSync('/proc/sys/net/ipv4/tcp_rto_max_ms') && { stalled: STALLED }),
};

describe.skipIf(reason !== null)(`a lost machine${reason ? ` (skipped: ${reason})` : ''}`, () => {
  let lab: Lab;
  let password: string;
  const uriOf = (host: string, port: number): string =>
    `postgresql://postgres:${password}@${lab.machine(host).address}:${port}/postgres`;
  const ask = async (...statements: string[]): Promise<string> => {
    const ended = await lab
      .machine('h1')
      .run(['psql', '-XAtq', uriOf('h1', 5433), ...statements.flatMap((sql) => ['-c', sql])]);
    expect(ended).toMatchObject({ code: 0, stderr: '' });
    return ended.stdout.trim();
  };
  const events = async (): Promise<string> => (await lab.machine('h2').cli('events')).stdout;
  const boot = async (host: string): Promise<void> => {
    await lab.machine(host).boot();
    expect(await lab.machine(host).cli('agent', '--background')).toMatchObject({ code: 0 });
  };

  beforeAll(async () => {
    lab = await Lab.create({ machines: HOSTS, diskSize: '3G' });
    const manifest = join(lab.shared, 'shop.yaml');
    await writeFile(
      manifest,
      `cluster: shop
engine: { version: ${DEBIAN_15} }
hosts: { ${HOSTS.map((name) => `${name}: ${lab.machine(name).address}`).join(', ')} }
groups:
  main:
    storage: local
    commit: async
    router: { rw: 6432 }
    members: { n1: { host: h1, port: 5433, role: primary }, n2: { host: h2 } }
`,
    );
    await upAndJoin(Object.fromEntries(HOSTS.map((name) => [name, lab.machine(name)])), manifest);
    ({ password } = targetsOf((await lab.machine('h1').cli('uri')).stdout.trim())[0]!);
  });
  afterAll(() => lab.destroy());

  test('loses its transactions within a minute, unlike a silent one or a client that does not read', async () => {
    await ask(`create table cut (); create function wait_for_cut() returns void language plpgsql as
      'begin while not exists (table cut) loop perform pg_sleep(0.5); end loop; end'`);
    const begin = (host: string, name: string, uri: string, then: string): string => {
      lab.machine(host).start(['sh', '-c', `PGAPPNAME=${name} psql -X ${uri} -c begin ${then}`]);
      return name;
    };
    const ways = Object.entries({
      direct: uriOf('h1', 5433),
      h2: uriOf('h2', 6432),
      h3: uriOf('h3', 6432),
    });
    const lost = ways.flatMap(([way, uri]) =>
      Object.entries(CLIENTS).map(([how, then]) => begin('h3', `client-${way}-${how}`, uri, then)),
    );
    const alive = ways
      .slice(0, 2)
      .map(([way, uri]) => begin('h2', `client-${way}-alive`, uri, STALLED));
    const open = async (): Promise<string[]> =>
      (
        await ask(
          // A login and the router's queries during it are transactions under the client's name, too.
          `select application_name from pg_stat_activity
           where application_name ~ '^client' and xact_start is not null
             and query ~ case when application_name ~ 'idle' then '^begin$'
                              else 'pg_sleep|wait_for_cut|generate_series' end`,
        )
      )
        .split('\n')
        .sort();
    await expect.poll(open).toEqual([...lost, ...alive].sort());

    const [own, others] = [[lab.machine('h3')], [lab.machine('h1'), lab.machine('h2')]];
    const heal = await lab.switch.block({ from: own, to: others }, { from: others, to: own });
    await sleep(20_000);
    await heal();
    await expect.poll(events, { interval: 2_000 }).toMatch(/h3 is unreachable[^]*h3 is back/);
    await sleep(6_000);
    const { stdout: routerLog } = await lab.machine('h3').cli('logs', 'router@h3');
    // The router of h3 has given the primary up.
    const kept = [...lost.filter((name) => !name.includes('-h3-')), ...alive].sort();
    expect(await open(), routerLog).toEqual(expect.arrayContaining(kept));
    await expect.poll(open, { interval: 1_000 }).toEqual(kept);
    for (const [how, then] of Object.entries(CLIENTS))
      kept.push(begin('h3', `client-h3-${how}`, uriOf('h3', 6432), then));
    await expect.poll(open).toEqual(kept.sort());

    await lab.machine('h3').powerCut();
    await ask('insert into cut default values');
    await expect.poll(open, { timeout: 60_000, interval: 1_000 }).toEqual(alive);
    await boot('h3');
  });

  test('keeps the commits that a rewind would erase', async () => {
    await expect.poll(() => lab.machine('h1').cli('status', '--check')).toMatchObject({ code: 0 });
    const unblock = await lab.blockPort(lab.machine('h1'), 5433);
    // The block drops only what n2 sends, so WAL could still reach it.
    await ask('select pg_terminate_backend(pid, 60000) from pg_stat_replication');
    await ask(...Array<string>(3).fill('insert into cut default values'));
    await lab.machine('h1').powerCut();
    await unblock();
    await expect.poll(events, { interval: 2_000 }).toContain('h1 is unreachable');
    await boot('h1');
    await expect
      .poll(events, { interval: 2_000 })
      .toMatch(/n1 can't be rewound \(that would erase 3 commits[^]*\[wal-lost\]/);
  });
});
