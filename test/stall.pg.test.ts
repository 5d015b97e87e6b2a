/**
 * A primary that runs but does not work, on three machines with disks of their own: a quorum group
 * with a primary, a replica, a logger and routers.
 */
import { writeFile } from 'node:fs/promises';
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest';
import { forward } from '../chaos/machines/forward.ts';
import { upAndJoin } from '../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import type { Machine } from '../chaos/machines/machine.ts';
import { readIdentity } from '../src/common/identity/files.ts';
import { RpcClient } from '../src/common/rpc/client.ts';
import type { StatusDocument } from '../src/model/api.ts';
import { adminDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { withDescendants } from '../src/system/proc.ts';
import { connectTo, drop, targetsOf, type Target } from './support/connect.ts';
import { signal } from './support/host.ts';
import { Writer } from './support/writer.ts';

const reason = await whyNoLab();
const PORT = 5433;
const ROUTER = 6432;
const WRITABLE_MS = 60_000;

const manifest = (lab: Lab, failover = 'automatic'): string => `
cluster: stall
hosts: { ${lab.machines.map(({ name, address }) => `${name}: ${address}`).join(', ')} }
groups:
  main:
    storage: local
    commit: quorum
    failover: ${failover}
    stall_timeout: 6s
    require_tls: false
    router: { rw: ${ROUTER}, ro: ${ROUTER + 1}, split: ${ROUTER + 2} }
    settings: { max_standby_streaming_delay: -1, shared_buffers: 16MB }
    members:
      n1: { host: h1, role: primary, port: ${PORT} }
      n2: { host: h2, role: replica, port: ${PORT} }
      n3: { host: h3, role: logger, port: ${PORT} }
`;

describe.skipIf(reason !== null)(
  `a primary${reason === null ? '' : ` (skipped: ${reason})`}`,
  () => {
    let lab: Lab;
    let agentOfH3: RpcClient;
    /** By host: its server, and its router. */
    const servers: Record<string, Target> = {};
    const routers: Record<string, Target> = {};

    /** Runs a command on h3, whose disk never hangs. */
    async function must(...args: string[]) {
      const { code, stdout, stderr } = await lab.machine('h3').cli(...args);
      expect(code, stderr).toBe(0);
      return stdout;
    }
    const status = async () => JSON.parse(await must('status', '--json')) as StatusDocument;
    const group = async () => (await status()).groups[0]!;
    /** Like group(), but cheap enough for polls. */
    const groupByApi = async () =>
      (await agentOfH3.call('GET /v1/status', {}, { timeoutMs: 3_000 })).groups[0]!;
    const events = () => must('events', '--number', '500');

    async function apply(failover: string) {
      await writeFile(`${lab.shared}/m.yaml`, manifest(lab, failover));
      await must('up', `${lab.shared}/m.yaml`);
    }

    async function healthy() {
      const { members } = await vi.waitFor(
        async () => {
          const found = await groupByApi();
          expect(found.reason).toBe('');
          return found;
        },
        { timeout: 120_000, interval: 1_000 },
      );
      const [primary, replica] = ['primary', 'replica'].map((role) =>
        members.find((one) => one.role === role)!,
      );
      return { primary: primary!, replica: replica!, machine: lab.machine(primary!.host) };
    }

    /** Waits for the API, and then for `status`, which has to answer during the fault too. */
    async function becomesPrimary(name: string, timeout: number) {
      await expect
        .poll(async () => (await groupByApi()).primary === name && (await group()).primary, {
          timeout,
          interval: 500,
        })
        .toBe(name);
    }

    async function ask(target: Target, sql: string) {
      const client = await connectTo(target, { connectMs: 10_000 });
      const { rows } = await client.query(sql).finally(() => client.end());
      return rows as Record<string, unknown>[];
    }

    /**
     * Runs `fault` while a client writes. The fault lasts until the other member has
     * acknowledged commits. No commit may be lost, and the old primary has to return.
     */
    async function replacedDuring(
      fault: (found: Awaited<ReturnType<typeof healthy>>) => Promise<() => unknown>,
      meanwhile?: (found: Awaited<ReturnType<typeof healthy>>) => Promise<void>,
    ) {
      const found = await healthy();
      const targets = () => [routers[found.primary.host]!];
      const writer = await vi.waitFor(
        () => Writer.start({ targets, pauseMs: 20, answerMs: 120_000 }),
        { timeout: WRITABLE_MS, interval: 5_000 },
      );
      try {
        await expect.poll(() => writer.acknowledgements.count).toBeGreaterThan(5);
        const undo = await fault(found);
        try {
          await meanwhile?.(found);
          await becomesPrimary(found.replica.name, WRITABLE_MS);
          const { count } = writer.acknowledgements;
          await expect.poll(() => writer.acknowledgements.count).toBeGreaterThan(count + 1);
        } finally {
          await undo();
        }
      } finally {
        await writer.stop();
      }
      expect((await healthy()).primary.name).toBe(found.replica.name);
      expect((await writer.verify()).missing).toEqual([]);
    }

    /** Blocks the port of the machine's server for the other machines only. */
    const cutOff = (machine: Machine) =>
      lab.switch.block({ from: [...lab.machines], to: [machine], port: PORT });

    /** Has the replica's replay wait for a query without a limit. */
    async function holdUpReplay(primary: Target, replica: Target) {
      await ask(primary, 'drop table if exists r; create table r (i int)');
      await expect.poll(() => ask(replica, 'select * from r').catch(String)).toEqual([]);
      const reader = await connectTo(replica, { connectMs: 10_000 });
      await reader.query('begin; select * from r');
      const ended = reader
        .query('select pg_sleep(600)')
        .catch((error: { code: string }) => error.code);
      await ask(primary, 'alter table r add j int');
      const waits = "select wait_event_type from pg_stat_activity where backend_type = 'startup'";
      await expect.poll(() => ask(replica, waits)).toEqual([{ wait_event_type: 'Lock' }]);
      return async () => {
        expect(await ended).toBe('57P01');
        drop(reader);
        await expect
          .poll(() => ask(replica, 'show max_standby_streaming_delay'))
          .toEqual([{ max_standby_streaming_delay: '-1' }]);
      };
    }

    beforeAll(async () => {
      lab = await Lab.create({ machines: ['h1', 'h2', 'h3'], clients: ['app'] });
      await writeFile(`${lab.shared}/m.yaml`, manifest(lab));
      const hosts = Object.fromEntries(lab.machines.map((one) => [one.name, one]));
      await upAndJoin(hosts, `${lab.shared}/m.yaml`);
      const agent = (await status()).agents.find(({ host }) => host === 'h3')!;
      const { host: address, port } = await forward(lab.client('app'), agent, agent.port);
      const identity = await readIdentity(adminDir(lab.machine('h1').outerHome, 'stall'));
      agentOfH3 = new RpcClient({ host: 'h3', address, port }, identity);
      const [login] = targetsOf((await must('uri')).trim());
      for (const machine of lab.machines.slice(0, 2)) {
        servers[machine.name] = { ...login!, ...(await forward(lab.client('app'), machine, PORT)) };
        routers[machine.name] = {
          ...login!,
          ...(await forward(lab.client('app'), machine, ROUTER)),
        };
      }
    }, 300_000);
    afterEach(async ({ task }) => {
      if (task.result?.state === 'fail') console.log(await events());
    });
    afterAll(() => {
      agentOfH3?.close();
      return lab.destroy();
    });

    test('gets a voter back whose replay waits for a query', async () => {
      const { primary, replica } = await healthy();
      const checkQuery = await holdUpReplay(servers[primary.host]!, servers[replica.host]!);
      await ask(
        servers[primary.host]!,
        `select pg_terminate_backend(pid) from pg_stat_replication where application_name like '${replica.name}@%'`,
      );
      await checkQuery();
      await healthy();
      const told = await events();
      expect(told).toContain('held up its connection to the primary');
      expect(told).not.toContain('reinitializing');
    });

    test('is replaced while its disk hangs, also for its own router, and despite a query on the replica', async () => {
      let checkQuery = async () => {};
      await replacedDuring(async ({ primary, replica, machine }) => {
        checkQuery = await holdUpReplay(servers[primary.host]!, servers[replica.host]!);
        await machine.freeze();
        return async () => {
          // Clients without a router must not find the old primary any more.
          const old = await ask(servers[primary.host]!, 'select 1').catch(() => 'refused');
          await machine.thaw();
          expect(old).toBe('refused');
        };
      });
      await checkQuery();
      const told = await events();
      expect(told).toContain('commits hang, because the disk does not write WAL');
      expect(told).toContain('replacing the primary n1, because its disk has written no WAL');
    });

    test('is replaced if its postmaster alone is stopped', async () => {
      await replacedDuring(async ({ primary, machine }) => {
        const pid = machine.outerPid(primary.pid!)!;
        signal([pid], 'SIGSTOP');
        return () => signal([pid], 'SIGCONT');
      });
    });

    test('is not replaced after a short freeze, or while it waits for a lock', async () => {
      const { primary, machine } = await healthy();
      const { term } = await group();
      const target = servers[primary.host]!;
      await machine.freeze();
      const written = ask(target, 'create table short ()');
      await sleep(3_500).finally(() => machine.thaw());
      await written;
      await Promise.all([
        ask(target, 'lock table short; insert into short default values; select pg_sleep(9)'),
        ask(target, 'select pg_sleep(1); insert into short default values'),
      ]);
      expect(await group()).toMatchObject({ term, primary: primary.name });
    });

    test('is replaced if its voters cannot reach it', async () => {
      await replacedDuring(({ machine }) => cutOff(machine));
      expect(await events()).toContain('because too few voters have received its WAL');
    });

    test('hands over in a switchover despite a query on the replica', async () => {
      const { primary, replica } = await healthy();
      const checkQuery = await holdUpReplay(servers[primary.host]!, servers[replica.host]!);
      await must('switchover');
      await checkQuery();
      expect(await events()).not.toContain('could not promote');
    });

    test('is replaced if its disk hangs and its agent does not run', async () => {
      const { primary, replica, machine } = await healthy();
      const agent = (await status()).agents.find(({ host }) => host === primary.host)!;
      const pid = machine.outerPid(agent.pid!)!;
      const client = await connectTo(servers[primary.host]!, { connectMs: 10_000 });
      await client.query('create table unattended (i int); insert into unattended values (1)');
      signal([pid], 'SIGSTOP');
      await machine.freeze();
      const outcome = client.query('insert into unattended values (2)').then(
        () => 'acknowledged',
        () => 'ended',
      );
      try {
        await becomesPrimary(replica.name, 120_000);
      } finally {
        await machine.thaw();
        signal([pid], 'SIGCONT');
      }
      expect(await outcome).toBe('ended');
      await healthy();
      expect(await ask(servers[replica.host]!, 'select i from unattended')).toEqual([{ i: 1 }]);
    });

    test('is replaced on request only, if failover is manual', async () => {
      await healthy();
      await apply('manual');
      await replacedDuring(
        ({ machine }) => cutOff(machine),
        async () => {
          await expect.poll(groupByApi).toMatchObject({ state: 'down' });
          await expect.poll(events, { interval: 1_000 }).toContain('failover is manual');
          expect(await group()).toMatchObject({ state: 'down' });
          await must('switchover');
        },
      );
      await replacedDuring(
        async ({ primary, machine }) => {
          const family = withDescendants([machine.outerPid(primary.pid!)!]);
          signal(family, 'SIGSTOP');
          return () => signal(family, 'SIGCONT');
        },
        async ({ replica }) => {
          await expect
            .poll(async () => (await groupByApi()).reason)
            .toContain('the postmaster hangs');
          await must('promote', replica.name, '--force');
        },
      );
    });
  },
);
