/**
 * Three machines behind HAProxy, with the defaults. One link breaks, or one agent stays away.
 * CUT_SECONDS sets how long each link stays cut at least.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { forward } from '../chaos/machines/forward.ts';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import type { StatusDocument } from '../src/model/api.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { longTest } from '../src/system/testing/long-tests.ts';
import { HAPROXY, NO_HAPROXY, statusAt } from './support/checks.ts';
import { connectTo, drop, targetsOf, type Target } from './support/connect.ts';
import { signal } from './support/host.ts';
import { HOSTS, upWithChecks } from './support/partitions.ts';
import { DEBIAN_15, whyNoEngine } from './support/scenes.ts';

const reason = (await whyNoLab()) ?? whyNoEngine(DEBIAN_15) ?? NO_HAPROXY;
const CUT_MS = 1000 * Number(process.env['CUT_SECONDS'] ?? 0);
const PGBENCH = '/usr/lib/postgresql/15/bin/pgbench';
const PORTS = { rw: 6432, ro: 6433, split: 6434 };

describe.skipIf(reason !== null)(`three machines${reason ? ` (skipped: ${reason})` : ''}`, () => {
  let lab: Lab;
  let login: Target;
  /** For each host, the ports of this process that lead to its router. */
  const doors: Record<string, Record<string, number>> = {};

  const status = async (host = 'h1') =>
    JSON.parse((await lab.machine(host).cli('status', '--json')).stdout) as StatusDocument;
  const healthy = async () =>
    await expect
      .poll(async () => (({ groups, reasons }) => [groups?.[0]?.state, reasons])(await status()), {
        interval: 1_000,
      })
      .toEqual(['healthy', []]);
  const check = (host: string, port = 'rw') =>
    statusAt(`http://127.0.0.1:${doors[host]![port]}/health`, 'GET');
  const must = async (host: string, ...args: string[]) => {
    const { code, stdout, stderr } = await lab.machine(host).cli(...args);
    expect(code, stderr).toBe(0);
    return stdout.trim();
  };

  async function connect(host: string, port = 'rw') {
    const target = { ...login, host: '127.0.0.1', port: doors[host]![port]! };
    const client = await connectTo(target, { isRemote: true });
    onTestFinished(() => drop(client));
    return client;
  }

  const pgbench = (address: string, ...args: string[]) =>
    lab.switch.start([
      PGBENCH,
      ...args,
      `postgresql://${login.user}:${encodeURIComponent(login.password)}@${address}:${PORTS.rw}/postgres`,
    ]);

  /** Makes sure that the primary is not on the leading agent's host, and names the three roles. */
  async function roles() {
    await healthy();
    const { agents, groups } = await status();
    const leader = agents.find(({ state }) => state === 'leader')!.host;
    let primary = groups[0]!.primary!.replace('n', 'h');
    if (primary === leader) {
      primary = HOSTS.find((host) => host !== leader)!;
      await must(leader, 'switchover', '--to', primary.replace('h', 'n'));
      await healthy();
    }
    return { leader, primary, third: HOSTS.find((one) => one !== leader && one !== primary)! };
  }

  beforeAll(async () => {
    lab = await Lab.create({ machines: HOSTS, clients: ['balancer'], diskSize: '3G' });
    const router = `router: ${JSON.stringify(PORTS)}`;
    await upWithChecks(lab, HOSTS, `storage: local\n    commit: quorum\n    ${router}`);
    login = targetsOf(await must('h1', 'uri'))[0]!;
    const file = join(lab.shared, 'haproxy.cfg');
    await writeFile(
      file,
      `listen routers
    bind :${PORTS.rw}
    timeout connect 4s
    timeout client 30m
    timeout server 30m
    option httpchk GET /health
    default-server inter 1s fall 2 rise 1
${HOSTS.map((host) => `    server ${host} ${lab.machine(host).address}:${PORTS.rw} check`).join('\n')}
`,
    );
    lab.client('balancer').start([HAPROXY, '-db', '-n', '200', '-f', file]);
    for (const host of HOSTS) {
      doors[host] = {};
      for (const [name, port] of Object.entries(PORTS))
        doors[host][name] = (await forward(lab.switch, lab.machine(host), port)).port;
    }
    const { code, stderr } = await pgbench(lab.machine('h1').address, '-i').ended;
    if (code !== 0) throw new Error(stderr);
  });
  afterAll(() => lab?.destroy());

  async function cut(one: string, other: string, primary: string) {
    const before = (await status()).groups[0]!;
    const cutOff = [one, other].includes(primary) ? (one === primary ? other : one) : null;
    const served = HOSTS.filter((host) => host !== cutOff);
    const load = served.map((host) =>
      pgbench(lab.machine(host).address, '-n', '-c', '2', '-R', '20', '-T', '3600'),
    );
    onTestFinished(async () => void (await Promise.all(load.map((run) => run.stop()))));
    const waiting = cutOff === null ? null : await connect(cutOff);
    const [a, b] = [[lab.machine(one)], [lab.machine(other)]];
    const mend = await lab.switch.block({ from: a, to: b }, { from: b, to: a });
    const began = performance.now();
    try {
      if (cutOff !== null) {
        const answer = waiting!.query('select 1').catch((error) => error.code);
        await expect.poll(() => check(cutOff)).toBe(503);
        console.log(
          `${one}-${other}: ${cutOff} failed its check after ${Math.round(performance.now() - began)} ms`,
        );
        expect(['08007', '40001']).toContain(await answer);
        await expect(waiting!.query('select 1')).rejects.toMatchObject({ code: '57P03' });
        const reader = await connect(cutOff, 'ro');
        expect((await reader.query('select pg_is_in_recovery() as r')).rows).toEqual([{ r: true }]);
      }
      // Both ends get the leading agent's status.
      for (const host of [one, other])
        await expect
          .poll(async () => (await status(host)).reasons?.map(({ code }) => code), {
            interval: 1_000,
          })
          .toEqual(['link-cut']);
      const balanced = await pgbench(lab.client('balancer').address, '-nC', '-t', '12').ended;
      expect(balanced.code, balanced.stderr).toBe(0);
      await sleep(began + CUT_MS - performance.now());
      for (const host of served) expect(await check(host)).toBe(200);
    } finally {
      await mend();
    }
    const mended = performance.now();
    await healthy();
    console.log(
      `${one}-${other}: healthy ${Math.round(performance.now() - mended)} ms after the cut`,
    );
    for (const host of HOSTS) await expect.poll(() => check(host)).toBe(200);
    // A client of pgbench that gets an error is aborted, and says so.
    for (const { stderr } of await Promise.all(load.map((run) => run.stop())))
      expect(stderr).toBe('');
    const after = (await status()).groups[0]!;
    expect([after.term, after.members.map(({ pid }) => pid)]).toEqual([
      before.term,
      before.members.map(({ pid }) => pid),
    ]);
  }

  test('the link between the primary and the leading agent costs only one router', async () => {
    const { primary, leader } = await roles();
    await cut(primary, leader, primary);
  });

  longTest('so does that between the primary and the third host', async () => {
    const { primary, third } = await roles();
    await cut(primary, third, primary);
  });

  longTest('the link between the replicas costs nothing', async () => {
    const { primary, leader, third } = await roles();
    await cut(leader, third, primary);
  });

  test('a router whose agent hangs keeps its primary, and refuses writes after a switchover', async () => {
    const { primary, leader, third } = await roles();
    const [writer, splitter] = [await connect(third), await connect(third, 'split')];
    const { pid } = (await status()).agents.find(({ host }) => host === third)!;
    const agent = [lab.machine(third).outerPid(pid!)!];
    const write = 'update pgbench_branches set bbalance = bbalance';
    signal(agent, 'SIGSTOP');
    try {
      await expect.poll(async () => (await status(leader)).groups[0]!.state).toBe('degraded');
      await writer.query(write);
      expect(await check(third)).toBe(200);
      await must(primary, 'switchover', '--to', leader.replace('h', 'n'));
      await expect.poll(() => check(third)).toBe(503);
      for (const client of [writer, splitter])
        await expect(client.query(write)).rejects.toMatchObject({ code: '57P03' });
      await expect(connect(third)).rejects.toMatchObject({ code: '57P03' });
      expect([await check(third, 'split'), await check(third, 'ro')]).toEqual([503, 200]);
      await (await connect(third, 'ro')).query('table pgbench_branches');
    } finally {
      signal(agent, 'SIGCONT');
    }
    await expect.poll(() => check(third)).toBe(200);
    await writer.query(write);
  });
});
