/** Five machines in three zones lose the power in one zone after another, under a writer. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { upAndJoin } from '../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import type { Machine } from '../chaos/machines/machine.ts';
import type { GroupStatus, StatusDocument } from '../src/model/api.ts';
import { longTest } from '../src/system/testing/long-tests.ts';
import { targetsOf } from './support/connect.ts';
import type { Running } from './support/program.ts';
import { DEBIAN_15, whyNoEngine } from './support/scenes.ts';

const ZONES = { h1: 'a', h2: 'a', h3: 'b', h4: 'b', h5: 'c' };
const HOSTS = Object.keys(ZONES);
const BY_COMMAND = { interval: 1_000 };
const reason = (await whyNoLab()) ?? whyNoEngine(DEBIAN_15);

describe.skipIf(reason !== null)(`three zones${reason ? ` (skipped: ${reason})` : ''}`, () => {
  let lab: Lab;
  let password: string;
  let created: StatusDocument;
  const acknowledged: number[] = [];

  const machinesOf = (zone: string): Machine[] =>
    Object.entries(ZONES).flatMap(([host, own]) => (own === zone ? lab.machine(host) : []));
  const uriOf = (hosts: string[], port: number): string =>
    `postgresql://postgres:${password}@${hosts.map((host) => `${lab.machine(host).address}:${port}`).join()}/postgres?connect_timeout=2`;
  const inClient = (command: string[]): Running => lab.machine('app').start(command);
  const ask = async (uri: string, sql: string): Promise<string> => {
    const { stdout, stderr } = await inClient(['psql', '-XAtq', uri, '-c', sql]).ended;
    return `${stdout}${stderr}`.trim();
  };
  const cli = async (...args: string[]): Promise<string> => {
    const host = lab.machine(HOSTS.findLast((one) => lab.machine(one).isOn)!);
    return (await host.cli(...args)).stdout;
  };
  const group = async (): Promise<GroupStatus | undefined> =>
    (JSON.parse(await cli('status', '--json')) as Partial<StatusDocument>).groups?.[0];
  const READER = "select current_setting('cluster_name')";

  /** Cuts the power, and expects that new commits are acknowledged, and that none is missing. */
  async function lose(zone: string): Promise<void> {
    const before = acknowledged.length;
    await expect.poll(() => acknowledged.length).toBeGreaterThan(before + 20);
    await Promise.all(machinesOf(zone).map((machine) => machine.powerCut()));
    // Two sessions later, no acknowledgement from before the cut can still be on its way.
    const later = acknowledged.at(-1)! + 2_000;
    await expect.poll(() => acknowledged.filter((id) => id > later).length).toBeGreaterThan(20);
    const expected = [...acknowledged];
    const left = HOSTS.filter((host) => lab.machine(host).isOn);
    const rows = new Set((await ask(uriOf(left, 6432), 'table log')).split('\n').map(Number));
    expect(expected.filter((id) => !rows.has(id))).toEqual([]);
  }

  async function bringBack(zone: string): Promise<void> {
    for (const machine of machinesOf(zone)) {
      await machine.boot();
      expect(await machine.cli('agent', '--background')).toMatchObject({ code: 0 });
    }
    await expect
      .poll(group, BY_COMMAND)
      .toMatchObject({ state: 'healthy', zones: { survives: true } });
  }

  beforeAll(async () => {
    lab = await Lab.create({ machines: [...HOSTS, 'app'], diskSize: '3G' });
    const manifest = join(lab.shared, 'shop.yaml');
    const hosts = Object.entries(ZONES).map(
      ([name, zone]) => `${name}: { address: ${lab.machine(name).address}, zone: ${zone} }`,
    );
    await writeFile(
      manifest,
      `cluster: shop
engine: { version: ${DEBIAN_15} }
hosts: { ${hosts.join(', ')} }
groups:
  main:
    storage: local
    commit: quorum
    settings: { shared_buffers: 16MB }
    router: { rw: 6432, ro: 6433, hosts: [h1, h4, h5] }
    members:
      n1: { host: h1, role: primary }
      n2: { host: h2 }
      n3: { host: h3 }
      n4: { host: h4, role: logger }
      n5: { host: h5 }
`,
    );
    const machines = Object.fromEntries(HOSTS.map((name) => [name, lab.machine(name)]));
    const { stdout } = await upAndJoin(machines, manifest);
    ({ status: created } = JSON.parse(stdout) as { status: StatusDocument });
    ({ password } = targetsOf((await lab.machine('h1').cli('uri')).stdout.trim())[0]!);
  });
  afterAll(() => lab?.destroy());

  test('`up` and `status` say that any one zone may be lost', async () => {
    expect(created.agents.map(({ zone }) => zone)).toEqual(Object.values(ZONES));
    expect(created.groups[0]!.zones).toMatchObject({ survives: true, advice: [] });
    expect(await cli('status')).toContain(
      'Zones: keeps its commits and its writes if any one is lost: a (h1, h2), b (h3, h4), c (h5)',
    );
  });

  test('each router reads from the replica of its own zone', async () => {
    for (const [host, replica] of Object.entries({ h1: 'n2', h4: 'n3', h5: 'n5' })) {
      const readers = (): Promise<string[]> =>
        Promise.all([1, 2, 3].map(() => ask(uriOf([host], 6433), `${READER} from pg_sleep(0.3)`)));
      await expect.poll(readers).toEqual([replica, replica, replica]);
    }
  });

  test("the primary's zone loses its power, and no acknowledged commit is lost", async () => {
    const routers = uriOf(['h5', 'h4', 'h1'], 6432);
    expect(await ask(routers, 'create table log (id int primary key)')).toBe('');
    // psql prints the ID only after its commit. Each session is given up after a few seconds.
    const script = `for ((round = 1; ; round++)); do
      for ((id = round * 1000; id < round * 1000 + 1000; id++)); do
        echo "insert into log values ($id) returning id; select pg_sleep(0.01) \\g /dev/null"
      done | timeout 3 psql -XAtq -v ON_ERROR_STOP=1 "$0" || sleep 0.2
    done`;
    const writer = inClient(['bash', '-c', script, routers]);
    let rest = '';
    writer.child.stdout!.on('data', (text: string) => {
      const lines = `${rest}${text}`.split('\n');
      rest = lines.pop()!;
      acknowledged.push(...lines.map(Number));
    });
    await lose('a');
    const { primary, zones } = (await group())!;
    expect(primary).toMatch(/^n[35]$/);
    expect(zones).toMatchObject({ survives: false, awaited: ['n1', 'n2', 'h1', 'h2'] });
    expect(await cli('status')).toMatch(
      /! the loss of zone b .*: too few voters would be left; no majority[^]*wait for n1, n2, h1, h2/,
    );
  });

  longTest('the zone returns, and the other two are lost in turn', async () => {
    await bringBack('a');
    for (const zone of ['b', 'c']) {
      await lose(zone);
      await bringBack(zone);
    }
  });

  longTest('a session reads in another zone only while its own has no replica', async () => {
    await cli('switchover', '--to', 'n1');
    await cli('stop', 'n5');
    const session = inClient([
      'bash',
      '-c',
      `exec psql -XAtq "$0" <<< "${READER} \\watch 0.2"`,
      uriOf(['h5'], 6433),
    ]);
    let last = '';
    session.child.stdout!.on(
      'data',
      (text: string) => (last = /n\d(?=\s*$)/.exec(text)?.[0] ?? last),
    );
    await expect.poll(() => last).toMatch(/n[23]/);
    await cli('start', 'n5');
    await expect.poll(() => last).toBe('n5');
    await session.stop('SIGKILL');
  });
});
