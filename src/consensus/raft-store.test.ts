import { afterEach, describe, expect, it } from 'vitest';
import { TestCluster } from './testing/cluster.ts';

let cluster: TestCluster;
afterEach(async () => {
  await cluster.stop();
});

const THREE = ['a', 'b', 'c'];
const others = (name: string): string[] => cluster.names().filter((each) => each !== name);

describe('RaftStore', () => {
  it('accepts every call on every agent', async () => {
    cluster = await TestCluster.of(THREE);
    const leader = await cluster.leader();
    const [one, two] = others(leader) as [string, string];
    expect(await cluster.during(cluster.store(one).compareAndSet('k', 0, { n: 1 }))).toEqual({
      ok: true,
      revision: 1,
    });
    const current = { key: 'k', revision: 1, value: { n: 1 } };
    for (const name of THREE)
      expect(await cluster.during(cluster.store(name).read('k'))).toEqual(current);
    expect(await cluster.during(cluster.store(two).compareAndSet('k', 0, 2))).toEqual({
      ok: false,
      current,
    });
    expect(await cluster.during(cluster.store(leader).compareAndSet('l', 0, 'x'))).toEqual({
      ok: true,
      revision: 2,
    });
    expect(await cluster.during(cluster.store(two).list(''))).toHaveLength(2);
    expect(await cluster.during(cluster.store(two).compareAndSet('k', 1, null))).toEqual({
      ok: true,
      revision: 3,
    });
    expect(await cluster.during(cluster.store(one).read('k'))).toBeNull();
    expect(cluster.errors).toEqual([]);
  });

  it('sends watchers the present documents, then each change, on every agent', async () => {
    cluster = await TestCluster.of(THREE);
    const leader = await cluster.leader();
    const [one] = others(leader) as [string];
    await cluster.during(cluster.store(leader).compareAndSet('g/1', 0, 'old'));
    await cluster.advance(1000);
    const seen: unknown[] = [];
    const stop = cluster.store(one).watch('g/', (change) => seen.push(change));
    await cluster.during(cluster.store(leader).compareAndSet('g/2', 0, 'new'));
    await cluster.during(cluster.store(leader).compareAndSet('other', 0, 'x'));
    await cluster.during(cluster.store(leader).compareAndSet('g/1', 1, null));
    await cluster.advance(1000);
    expect(seen).toEqual([
      { key: 'g/1', revision: 1, value: 'old' },
      { key: 'g/2', revision: 2, value: 'new' },
      { key: 'g/1', revision: 4, value: null },
    ]);
    stop();
    await cluster.during(cluster.store(leader).compareAndSet('g/3', 0, 1));
    await cluster.advance(1000);
    expect(seen).toHaveLength(3);
  });

  it('continues while a minority is down, and refuses calls without a majority', async () => {
    cluster = await TestCluster.of(['a', 'b', 'c', 'd', 'e']);
    const first = await cluster.leader();
    await cluster.during(cluster.store(first).compareAndSet('k', 0, 1));
    await cluster.crash(first);
    const second = await cluster.leader();
    expect(await cluster.during(cluster.store(second).read('k'))).toMatchObject({ value: 1 });
    await cluster.crash(second);
    const third = await cluster.leader();
    expect(await cluster.during(cluster.store(third).compareAndSet('k', 1, 2))).toMatchObject({
      ok: true,
    });
    const [fourth] = cluster.up().filter((name) => name !== third) as [string];
    await cluster.crash(fourth);
    const [fifth] = cluster.up().filter((name) => name !== third) as [string];
    await expect(
      cluster.during(cluster.store(third).compareAndSet('k', 2, 3)),
    ).rejects.toMatchObject({ code: 'timed-out' });
    await expect(cluster.during(cluster.store(fifth).read('k'))).rejects.toMatchObject({
      code: 'agent-unreachable',
    });
    await expect(
      cluster.during(cluster.store(fifth).compareAndSet('other', 0, 3)),
    ).rejects.toMatchObject({ code: 'agent-unreachable' });
    expect(cluster.store(third).leadership()).toMatchObject({ leader: null, self: false });
    cluster.restart(first);
    await cluster.leader();
    expect(await cluster.during(cluster.store(first).read('k'))).toMatchObject({ key: 'k' });
  });

  it('works with a single agent', async () => {
    cluster = await TestCluster.of(['solo']);
    await cluster.leader();
    expect(await cluster.during(cluster.store('solo').compareAndSet('k', 0, 1))).toEqual({
      ok: true,
      revision: 1,
    });
    await cluster.crash('solo');
    cluster.restart('solo');
    expect(await cluster.during(cluster.store('solo').read('k'))).toMatchObject({ value: 1 });
  });

  it('informs listeners of the end of a leadership before the next one begins', async () => {
    cluster = await TestCluster.of(THREE);
    // Nothing is queried here: only what the listeners were told counts.
    const told = (): string[] =>
      cluster.names().filter((name) => cluster.hosts.get(name)!.told.self);
    const both: string[][] = [];
    const pass = (ms: number): Promise<void> =>
      cluster.clock.advance(ms, () => {
        if (told().length > 1) both.push(told());
      });
    const leaders = new Set<string>();
    for (let round = 0; round < 12; round += 1) {
      await pass(3000);
      for (const name of told()) leaders.add(name);
      cluster.partition(told());
      await pass(3000);
      cluster.heal();
    }
    expect(both).toEqual([]);
    expect(leaders.size).toBeGreaterThan(1);
    expect(cluster.story.filter(({ self }) => self).length).toBeGreaterThan(6);
  });

  it('never takes itself for the leader after it was frozen for longer than its mandate, not even when it has just woken up', async () => {
    cluster = await TestCluster.of(THREE);
    const frozen = await cluster.leader();
    await cluster.advance(3000);
    expect(cluster.store(frozen).leadership()).toMatchObject({ leader: frozen, self: true });
    const lost: boolean[] = [];
    cluster.store(frozen).onLeadership(({ self }) => lost.push(self));
    cluster.freeze(frozen);
    // Its listeners can't know yet, because the process does not run. But a query compares the
    // mandate with the clock.
    await cluster.clock.advance(5000);
    expect(cluster.hosts.get(frozen)!.told.self).toBe(true);
    expect(lost).toEqual([]);
    const [next] = others(frozen).filter((name) => cluster.store(name).leadership().self) as [
      string,
    ];
    expect(next).toBeDefined();
    expect(cluster.store(frozen).leadership()).toMatchObject({ leader: null, self: false });
    expect(lost).toEqual([false]);
    cluster.thaw(frozen);
    await cluster.advance(1000);
    expect(cluster.store(frozen).leadership()).toMatchObject({ leader: next, self: false });
  });

  it('keeps its leadership through a short pause, and gets it back after a longer one if there was no other leader', async () => {
    cluster = await TestCluster.of(['solo']);
    await cluster.leader();
    const { term } = cluster.store('solo').leadership();
    cluster.freeze('solo');
    await cluster.clock.advance(5000);
    expect(cluster.store('solo').leadership().self).toBe(false);
    cluster.thaw('solo');
    await cluster.advance(500);
    expect(cluster.store('solo').leadership()).toEqual({ leader: 'solo', self: true, term });
  });

  it('lets a new agent join and become a voter, and the leader leave', async () => {
    cluster = await TestCluster.of(THREE, { compactAfter: { entries: 5, characters: 1e9 } });
    const leader = await cluster.leader();
    for (let at = 0; at < 20; at += 1)
      await cluster.during(cluster.store(leader).compareAndSet(`k${at}`, 0, at));
    cluster.addBlank('d');
    await cluster.advance(3000);
    expect(cluster.store('d').leadership()).toEqual({ leader: null, self: false, term: 0 });
    await cluster.during(cluster.store(leader).addLearner('d'));
    await cluster.during(cluster.store(leader).addLearner('d'));
    expect(cluster.store(leader).members()).toEqual({ voters: THREE, learners: ['d'] });
    await cluster.during(cluster.store(others(leader)[0]!).promote('d'));
    expect(await cluster.during(cluster.store('d').list('k'))).toHaveLength(20);
    await cluster.during(cluster.store('d').remove(leader));
    const next = await cluster.leader();
    expect(next).not.toBe(leader);
    await cluster.advance(1000);
    expect(cluster.store('d').members().voters).toEqual(
      cluster.names().filter((name) => name !== leader),
    );
    await cluster.crash(leader);
    expect(await cluster.during(cluster.store('d').compareAndSet('after', 0, 1))).toMatchObject({
      ok: true,
    });
    await expect(cluster.during(cluster.store('d').promote('nobody'))).rejects.toMatchObject({
      code: 'unsafe',
    });
  });

  it('gives a host without a vote the documents, and no part in decisions', async () => {
    cluster = await TestCluster.of(THREE);
    const leader = await cluster.leader();
    const { term } = cluster.store(leader).leadership();
    cluster.memberHosts.add('d');
    cluster.addBlank('d');
    await cluster.during(cluster.store(leader).addLearner('d'));
    await cluster.during(cluster.store(leader).compareAndSet('k', 0, 'theirs'));
    expect((await cluster.during(cluster.store('d').read('k')))?.value).toBe('theirs');
    const data = JSON.stringify({ op: 'cas', id: 'x', key: 'k', revision: 1, value: 'forged' });
    cluster.forge('d', leader, { kind: 'ask', id: '1', ask: { op: 'propose', data } });
    const to = { from: 'd', to: leader, term: term + 1 };
    const reply = { index: 1, reject: false, hintIndex: 0, hintTerm: 0, at: 1 };
    for (const message of [
      { ...to, type: 'append-reply', ...reply },
      { ...to, type: 'heartbeat', commit: 1, at: 1, round: 1 },
      { ...to, type: 'vote', lastIndex: 1e6, lastTerm: 1e6, force: true },
      { ...to, term, type: 'append-reply', ...reply, index: 1e6 },
    ])
      cluster.forge('d', leader, { kind: 'raft', message });
    await cluster.advance(3000);
    expect(cluster.store(leader).leadership()).toEqual({ leader, self: true, term });
    expect((await cluster.during(cluster.store('d').read('k')))?.value).toBe('theirs');
    expect([cluster.errors, cluster.fatal]).toEqual([[], []]);
  });

  it('takes back a voter that was replaced while it was down, as a learner', async () => {
    cluster = await TestCluster.of([...THREE, 'd']);
    const leader = await cluster.leader();
    const { term } = cluster.store(leader).leadership();
    const [lost] = others(leader) as [string];
    await cluster.crash(lost);
    await cluster.during(cluster.store(leader).remove(lost));
    await cluster.during(cluster.store(leader).addLearner(lost));
    await cluster.during(cluster.store(leader).compareAndSet('k', 0, 1));
    cluster.restart(lost);
    expect((await cluster.during(cluster.store(lost).read('k')))?.value).toBe(1);
    await cluster.advance(5000);
    expect(cluster.store(lost).members()).toEqual({ voters: others(lost), learners: [lost] });
    expect(cluster.store(leader).leadership()).toEqual({ leader, self: true, term });
  });

  it('sends a snapshot to an agent that lags far behind, and informs its watchers', async () => {
    cluster = await TestCluster.of(THREE, { compactAfter: { entries: 4, characters: 1e9 } });
    const leader = await cluster.leader();
    const [behind] = others(leader) as [string];
    await cluster.during(cluster.store(leader).compareAndSet('gone', 0, 1));
    await cluster.during(cluster.store(leader).compareAndSet('kept', 0, 1));
    await cluster.advance(1000);
    const seen: unknown[] = [];
    cluster.store(behind).watch('', (change) => seen.push(change));
    await cluster.advance(100);
    seen.length = 0;
    cluster.partition([behind]);
    await cluster.during(cluster.store(leader).compareAndSet('gone', 1, null));
    for (let at = 0; at < 30; at += 1)
      await cluster.during(cluster.store(leader).compareAndSet(`k${at}`, 0, at));
    cluster.heal();
    await cluster.advance(3000);
    expect(seen).toHaveLength(31);
    expect(seen).toContainEqual({
      key: 'gone',
      revision: expect.any(Number) as number,
      value: null,
    });
    await cluster.crash(behind);
    cluster.restart(behind);
    expect(await cluster.during(cluster.store(behind).read('k29'))).toMatchObject({ value: 29 });
  });

  it('stops for good and gives up leadership when its disk fails', async () => {
    cluster = await TestCluster.of(THREE);
    const leader = await cluster.leader();
    cluster.hosts.get(leader)!.storage.broken = new Error('EIO');
    await expect(
      cluster.during(cluster.store(leader).compareAndSet('k', 0, 1)),
    ).rejects.toMatchObject({ code: 'agent-failed' });
    expect(cluster.fatal).toEqual([{ host: leader, error: new Error('EIO') }]);
    expect(cluster.store(leader).leadership()).toMatchObject({ self: false });
    cluster.hosts.get(leader)!.up = false;
    expect(await cluster.leader()).not.toBe(leader);
  });

  it('fails waiting calls when it stops', async () => {
    cluster = await TestCluster.of(THREE);
    const leader = await cluster.leader();
    cluster.partition([leader]);
    const write = cluster.store(leader).compareAndSet('k', 0, 1);
    const read = cluster.store(leader).read('k');
    const refused = Promise.all(
      [write, read].map((promise) =>
        expect(promise).rejects.toMatchObject({ code: 'agent-failed' }),
      ),
    );
    await cluster.advance(100);
    await cluster.crash(leader);
    await refused;
    await expect(cluster.store(leader).read('k')).rejects.toMatchObject({ code: 'agent-failed' });
  });
});
