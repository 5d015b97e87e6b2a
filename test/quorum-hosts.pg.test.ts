/** A quorum group loses no acknowledged commit when hosts freeze or are lost, or members change. */
import { describe, expect, onTestFinished, test } from 'vitest';
import { withDescendants } from '../src/system/proc.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { processesOf, signal } from './support/host.ts';
import { Writer } from './support/writer.ts';
import { onVersion } from './support/versions.ts';
import {
  cluster,
  findTargets,
  fromN1,
  PACED,
  targets,
  underWriter,
  useQuorumGroup,
  whole,
  WRITABLE_MS,
} from './support/quorum-group.ts';

describe.each(onVersion(18))('a quorum group of PostgreSQL %i', (version) => {
  useQuorumGroup(version);

  test('a frozen primary is replaced, and becomes a replica when it resumes', async () => {
    await fromN1();
    let frozen: number[] = [];
    await underWriter(async () => {
      frozen = await processesOf(cluster, 'h1');
      signal(frozen, 'SIGSTOP');
    });
    // The agent of h1 is frozen too, so another one is asked.
    expect((await cluster.call('GET /v1/status', {}, 'h2')).groups[0]?.primary).toBe('n2');
    signal(frozen, 'SIGCONT');
    await whole();
    expect(await cluster.group()).toMatchObject({ primary: 'n2' });
  });

  test('WAL that only the logger has is fetched before a replica is promoted', async () => {
    await fromN1();
    const replica = withDescendants([(await cluster.member('n2')).pid!]);
    await underWriter(async () => {
      signal(replica, 'SIGSTOP');
      // This is longer than wal_sender_timeout, so that later WAL is not even waiting in a socket
      // for the replica.
      await sleep(13_000);
      // The agent is killed too, so that the old primary cannot take part in the election.
      signal(await processesOf(cluster, 'h1'), 'SIGKILL');
      signal(replica, 'SIGCONT');
    }, PACED);
    await cluster.must('up');
    await whole();
    const elected = (await cluster.events()).findLast((event) => event.kind === 'elected');
    expect(elected?.message).toMatch(/elected n2.*streams WAL up to .* from n3/);
  });

  test('a primary that is lost together with its agent is replaced, and returns with `up`', async () => {
    await fromN1();
    await underWriter(async () => signal(await processesOf(cluster, 'h1'), 'SIGKILL'));
    await cluster.must('up');
    await whole();
  });

  test('without a majority nothing is acknowledged, and the group continues when the majority returns', async () => {
    await fromN1();
    const others = [...(await processesOf(cluster, 'h2')), ...(await processesOf(cluster, 'h3'))];
    const writer = await Writer.start({ targets: () => targets, sessions: 2 });
    try {
      await expect
        .poll(() => writer.acknowledgements.count, { timeout: WRITABLE_MS })
        .toBeGreaterThan(50);
      signal(others, 'SIGSTOP');
      await sleep(1_000);
      const { count } = writer.acknowledgements;
      await sleep(4_000);
      expect(writer.acknowledgements.count - count).toBe(0);
      signal(others, 'SIGCONT');
      await expect
        .poll(() => writer.acknowledgements.count - count, { timeout: WRITABLE_MS })
        .toBeGreaterThan(50);
    } finally {
      signal(others, 'SIGCONT');
      await writer.stop();
    }
    expect(await writer.verify()).toMatchObject({ missing: [] });
    await whole();
  });

  test('members are added and removed while clients write', async () => {
    await fromN1();
    await underWriter(async () => {
      await cluster.must('add', 'replica', '--name', 'n4', '--host', 'h3');
      await cluster.must('remove', 'n3');
      await cluster.must('add', 'logger', '--name', 'n5', '--host', 'h3');
      await cluster.must('remove', 'n4');
      await cluster.must('remove', 'n5');
      await cluster.must('add', 'logger', '--name', 'n3', '--host', 'h3');
      await cluster.kill('n1');
    }, PACED);
    await whole();
  });

  // This is the last test, because it replaces the logger by a replica.
  test('the old primary and a replica elect a primary when the successor is lost', async () => {
    await fromN1();
    await cluster.must('add', 'replica', '--name', 'n4', '--host', 'h3');
    await cluster.must('remove', 'n3');
    const { groups } = await cluster.waitHealthy({ members: 3 });
    await findTargets();
    const hosts = new Map(groups[0]!.members.map(({ name, host }) => [name, host]));
    const processes = new Map<string, number[]>();
    for (const [name, host] of hosts) processes.set(name, await processesOf(cluster, host));
    // A server that is promoted starts new processes. Its WAL senders would keep it alive for others.
    const freeze = (name: string): void => {
      signal(processes.get(name)!, 'SIGSTOP');
      processes.set(name, withDescendants(processes.get(name)!));
      signal(processes.get(name)!, 'SIGSTOP');
    };
    const thaw = (): void => signal([...processes.values()].flat(), 'SIGCONT');
    onTestFinished(thaw);
    const primary = async (): Promise<string | null | undefined> =>
      (await cluster.call('GET /v1/status', {}, 'h2').catch(() => null))?.groups[0]?.primary;

    await underWriter(async () => freeze('n1'));
    await expect.poll(primary, { timeout: WRITABLE_MS }).toMatch(/n2|n4/);
    const successor = (await primary())!;
    await underWriter(async () => {
      freeze(successor);
      signal(processes.get('n1')!, 'SIGCONT');
      // Commits that were on their way must not pass for those of a new primary.
      const other = hosts.get(successor === 'n2' ? 'n4' : 'n2');
      const elected = async (): Promise<true | string> => {
        const group = (await cluster.call('GET /v1/status', {}, other)).groups[0]!;
        return (group.state === 'degraded' && group.primary !== successor) || JSON.stringify(group);
      };
      await expect.poll(elected, { timeout: 2 * WRITABLE_MS }).toBe(true);
    });
    thaw();
    await whole();
    expect((await cluster.events()).map(({ kind }) => kind)).toContain('member-recalled');
  });
});
