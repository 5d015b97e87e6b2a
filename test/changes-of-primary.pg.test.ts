/**
 * The leading agent times failovers and switchovers, and counts each of them once. The output
 * compares its figure with the longest pause of a client; no test depends on that.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { ChangeOfPrimary, Live, PhaseName } from '../src/model/live.ts';
import { targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import type { Target } from './support/connect.ts';
import { quorumManifest } from './support/manifest.ts';
import { EMBEDDED_18, SCENES, sceneManifest } from './support/scenes.ts';
import { Writer } from './support/writer.ts';

const WAIT = { timeout: 60_000 };

const KINDS: { what: string; first: PhaseName; manifest: (cluster: TestCluster) => string }[] = [
  {
    what: 'a shared volume',
    first: 'fence',
    manifest: (cluster) => sceneManifest(cluster, SCENES.folder),
  },
  {
    what: 'a quorum group',
    first: 'elect',
    manifest: ({ firstPort }) =>
      quorumManifest({ cluster: 'quorum', version: EMBEDDED_18, firstPort }),
  },
];

describe.each(KINDS)('changes of primary with $what', ({ what, first, manifest }) => {
  let cluster: TestCluster;
  let targets: Target[];

  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(manifest(cluster));
    targets = await targetsIn(cluster);
  });
  afterAll(() => cluster?.destroy());

  const live = async (): Promise<Live> => (await cluster.call('GET /v1/live', {})).live;
  const last = async (): Promise<ChangeOfPrimary | undefined> =>
    (await live()).changes['main']?.latest.at(-1);
  const leader = async (): Promise<string> =>
    (await live()).status.agents.find(({ state }) => state === 'leader')!.host;

  /** Runs `event` under a writer, and returns the change once writes go on. */
  async function timed(event: (primary: string) => Promise<unknown>): Promise<ChangeOfPrimary> {
    await cluster.waitHealthy({ members: 3 });
    await expect.poll(async () => (await live()).outlook['main']?.successor, WAIT).toBeTruthy();
    const { primary, term } = await cluster.group();
    const writer = await Writer.start({ targets: () => targets, pauseMs: 5 });
    try {
      await expect.poll(() => writer.acknowledgements.count, WAIT).toBeGreaterThan(50);
      const before = performance.now();
      await event(primary!);
      await writer.acknowledgedAfter(before, WAIT.timeout);
      await expect.poll(async () => (await last())?.term ?? 0, WAIT).toBeGreaterThan(term);
      await expect.poll(async () => (await live()).changing, WAIT).toEqual({});
    } finally {
      await writer.stop();
    }
    const change = (await last())!;
    expect(change).toMatchObject({ from: primary, to: (await cluster.group()).primary });
    const held = change.phases.filter(({ holdsWrites }) => holdsWrites);
    const sum = held.reduce((total, { ms }) => total + ms, 0);
    expect(Math.abs(sum - (change.waitedMs ?? sum))).toBeLessThanOrEqual(1);
    console.log(
      `${what}, ${change.kind} (${change.cause}): measured ${change.waitedMs} ms, client ${Math.round(writer.longestGap().ms)} ms; ${held.map(({ name, ms }) => `${name} ${ms}`).join(', ')}`,
    );
    return change;
  }

  const namesOf = (change?: ChangeOfPrimary): PhaseName[] =>
    change?.phases.map(({ name }) => name) ?? [];

  test('a crash is a failover, with its phases', async () => {
    const change = await timed((primary) => cluster.kill(primary));
    expect(change).toMatchObject({ kind: 'failover', cause: 'down', keepsCommits: true });
    expect(change.waitedMs).toBeGreaterThan(0);
    expect(namesOf(change)).toContain(first);
    await expect.poll(async () => namesOf(await last()), WAIT).toContain('rejoin');
  });

  test('a switchover holds writes up only from the stop of the primary', async () => {
    const change = await timed(() => cluster.must('switchover'));
    expect(change).toMatchObject({ kind: 'switchover', cause: 'request' });
    expect(change.phases.slice(0, 2)).toMatchObject([
      { name: 'checkpoint', holdsWrites: false },
      { name: 'stop', holdsWrites: true, member: change.from },
    ]);
  });

  test('a restart in place is no change', async () => {
    await cluster.waitHealthy({ members: 3 });
    const { cursor } = await cluster.call('GET /v1/live', {});
    await cluster.must('restart', (await cluster.primary()).name);
    await cluster.waitHealthy({ members: 3 });
    const next = await cluster.call('GET /v1/live', { after: cursor });
    expect(next.cursor).not.toBe(cursor);
    // An overloaded machine may cause a real failover, so the events say what to expect.
    const promoted = (await cluster.events()).filter(({ kind }) => kind === 'promoted');
    const primaries = ['n1', ...promoted.map(({ member }) => member)];
    expect(next.live.changes['main']?.latest.map(({ to }) => to)).toEqual(
      primaries.slice(1).filter((name, index) => name !== primaries[index]),
    );
  });

  test('the loss of a host that also leads is timed from when it was last heard', async () => {
    // Neither this test nor a user can choose the leader, but an election can be repeated.
    const holder = async (): Promise<string | undefined> => {
      const host = await leader();
      const { members } = await cluster.group();
      return members.find((one) => one.host === host && one.role !== 'logger')?.name;
    };
    while ((await holder()) === undefined) {
      await cluster.killAgent(await leader());
      await expect.poll(() => leader().catch(() => null), WAIT).toBeTruthy();
      await cluster.must('up');
    }
    const name = (await holder())!;
    if ((await cluster.group()).primary !== name) await cluster.must('switchover', '--to', name);
    const before = (await live()).changes['main']!.counts;

    const change = await timed((primary) => cluster.killWithAgent(primary));
    expect(change).toMatchObject({ kind: 'failover', cause: 'silent' });
    expect(change.phases[0]).toMatchObject({ name: 'detect', startMs: 0, holdsWrites: true });
    const { hosts } = (await live()).outlook['main']!;
    expect(hosts.map(({ risks }) => risks.length > 0)).toEqual([true, true]);

    // The counts outlast all agents.
    const counts = { ...before, failover: before.failover + 1 };
    await cluster.must('up');
    await cluster.waitHealthy({ members: 3 });
    await cluster.killAgentAndWatchdogs(await leader());
    await expect
      .poll(async () => (await live().catch(() => null))?.changes['main']?.counts, WAIT)
      .toEqual(counts);
    await cluster.must('up');
    await cluster.must('down');
    await cluster.must('up');
    expect((await live()).changes['main']?.counts).toEqual(counts);
  });
});
