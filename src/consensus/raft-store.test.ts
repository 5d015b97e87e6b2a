import { afterEach, describe, expect, it } from 'vitest';
import { Forked } from './core/recovery.ts';
import { MemoryStorage } from './testing/memory-storage.ts';
import { TestCluster, type ClusterOptions } from './testing/cluster.ts';

let cluster: TestCluster;
afterEach(async () => {
  await cluster.stop();
});

const THREE = ['a', 'b', 'c'];
const others = (name: string): string[] => cluster.names().filter((each) => each !== name);
const read = (host: string, key: string) => cluster.during(cluster.store(host).read(key));
const write = (host: string, key: string, revision: number, value: unknown) =>
  cluster.during(cluster.store(host).compareAndSet(key, revision, value));

/** Starts the agents, and returns their leader. */
async function start(hosts: string[], options?: ClusterOptions): Promise<string> {
  cluster = await TestCluster.of(hosts, options);
  return cluster.leader();
}

describe('RaftStore', () => {
  it('accepts every call on every agent', async () => {
    const leader = await start(THREE);
    const [one, two] = others(leader) as [string, string];
    expect(await write(one, 'k', 0, { n: 1 })).toEqual({ ok: true, revision: 1 });
    const current = { key: 'k', revision: 1, value: { n: 1 } };
    for (const name of THREE) expect(await read(name, 'k')).toEqual(current);
    expect(await write(two, 'k', 0, 2)).toEqual({ ok: false, current });
    expect(await write(leader, 'l', 0, 'x')).toEqual({ ok: true, revision: 2 });
    expect(await cluster.during(cluster.store(two).list(''))).toHaveLength(2);
    expect(await write(two, 'k', 1, null)).toEqual({ ok: true, revision: 3 });
    expect(await read(one, 'k')).toBeNull();
    expect(cluster.errors).toEqual([]);
  });

  it('sends watchers the existing documents, then each change, on every agent', async () => {
    const leader = await start(THREE);
    const [one] = others(leader) as [string];
    await write(leader, 'g/1', 0, 'old');
    await cluster.advance(1000);
    const seen: unknown[] = [];
    const stop = cluster.store(one).watch('g/', (change) => seen.push(change));
    await write(leader, 'g/2', 0, 'new');
    await write(leader, 'other', 0, 'x');
    await write(leader, 'g/1', 1, null);
    await cluster.advance(1000);
    expect(seen).toEqual([
      { key: 'g/1', revision: 1, value: 'old' },
      { key: 'g/2', revision: 2, value: 'new' },
      { key: 'g/1', revision: 4, value: null },
    ]);
    stop();
    await write(leader, 'g/3', 0, 1);
    await cluster.advance(1000);
    expect(seen).toHaveLength(3);
  });

  it('continues while a minority is down, and refuses calls without a majority', async () => {
    const first = await start(['a', 'b', 'c', 'd', 'e']);
    await write(first, 'k', 0, 1);
    await cluster.crash(first);
    const second = await cluster.leader();
    expect(await read(second, 'k')).toMatchObject({ value: 1 });
    await cluster.crash(second);
    const third = await cluster.leader();
    expect(await write(third, 'k', 1, 2)).toMatchObject({ ok: true });
    const [fourth] = cluster.up().filter((name) => name !== third) as [string];
    await cluster.crash(fourth);
    const [fifth] = cluster.up().filter((name) => name !== third) as [string];
    await expect(write(third, 'k', 2, 3)).rejects.toMatchObject({ code: 'timed-out' });
    await expect(read(fifth, 'k')).rejects.toMatchObject({ code: 'agent-unreachable' });
    await expect(write(fifth, 'other', 0, 3)).rejects.toMatchObject({ code: 'agent-unreachable' });
    expect(cluster.store(third).leadership()).toMatchObject({ leader: null, self: false });
    cluster.restart(first);
    await cluster.leader();
    expect(await read(first, 'k')).toMatchObject({ key: 'k' });
  });

  it('works with a single agent', async () => {
    await start(['solo']);
    expect(await write('solo', 'k', 0, 1)).toEqual({ ok: true, revision: 1 });
    await cluster.crash('solo');
    cluster.restart('solo');
    expect(await read('solo', 'k')).toMatchObject({ value: 1 });
  });

  it('informs listeners of the end of a leadership before the next one begins', async () => {
    cluster = await TestCluster.of(THREE);
    // Do not call leadership() here: it notifies the listeners, and would hide a late notification.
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

  it('never considers itself the leader after it was frozen for longer than its mandate, not even when it has just woken up', async () => {
    const frozen = await start(THREE);
    await cluster.advance(3000);
    expect(cluster.store(frozen).leadership()).toMatchObject({ leader: frozen, self: true });
    const lost: boolean[] = [];
    cluster.store(frozen).onLeadership(({ self }) => lost.push(self));
    cluster.freeze(frozen);
    // The frozen agent's listeners can't know yet, because the process does not run. But
    // leadership() checks at every call whether the mandate has expired.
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

  it('loses its leadership during a long pause, and regains it if no other agent was elected', async () => {
    await start(['solo']);
    const { term } = cluster.store('solo').leadership();
    cluster.freeze('solo');
    await cluster.clock.advance(5000);
    expect(cluster.store('solo').leadership().self).toBe(false);
    cluster.thaw('solo');
    await cluster.advance(500);
    expect(cluster.store('solo').leadership()).toEqual({ leader: 'solo', self: true, term });
  });

  it('lets a new agent join and become a voter, and the leader leave', async () => {
    const leader = await start(THREE, { compactAfter: { entries: 5, characters: 1e9 } });
    for (let at = 0; at < 20; at += 1) await write(leader, `k${at}`, 0, at);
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
    expect(await write('d', 'after', 0, 1)).toMatchObject({ ok: true });
    await expect(cluster.during(cluster.store('d').promote('nobody'))).rejects.toMatchObject({
      code: 'unsafe',
    });
  });

  it('lets a non-voting host read the documents, but ignores its proposals', async () => {
    const leader = await start(THREE);
    const { term } = cluster.store(leader).leadership();
    cluster.memberHosts.add('d');
    cluster.addBlank('d');
    await cluster.during(cluster.store(leader).addLearner('d'));
    await write(leader, 'k', 0, 'theirs');
    expect((await read('d', 'k'))?.value).toBe('theirs');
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
    expect((await read('d', 'k'))?.value).toBe('theirs');
    expect([cluster.errors, cluster.fatal]).toEqual([[], []]);
  });

  it('lets an agent catch up after it was made a learner while it was down', async () => {
    const leader = await start([...THREE, 'd']);
    const { term } = cluster.store(leader).leadership();
    const [lost] = others(leader) as [string];
    await cluster.crash(lost);
    await cluster.during(cluster.store(leader).remove(lost));
    await cluster.during(cluster.store(leader).addLearner(lost));
    await write(leader, 'k', 0, 1);
    cluster.restart(lost);
    expect((await read(lost, 'k'))?.value).toBe(1);
    await cluster.advance(5000);
    expect(cluster.store(lost).members()).toEqual({ voters: others(lost), learners: [lost] });
    expect(cluster.store(leader).leadership()).toEqual({ leader, self: true, term });
  });

  it('sends a snapshot to an agent that lags far behind, and informs its watchers', async () => {
    const leader = await start(THREE, { compactAfter: { entries: 4, characters: 1e9 } });
    const [behind] = others(leader) as [string];
    await write(leader, 'gone', 0, 1);
    await write(leader, 'kept', 0, 1);
    await cluster.advance(1000);
    const seen: unknown[] = [];
    cluster.store(behind).watch('', (change) => seen.push(change));
    await cluster.advance(100);
    seen.length = 0;
    cluster.partition([behind]);
    await write(leader, 'gone', 1, null);
    for (let at = 0; at < 30; at += 1) await write(leader, `k${at}`, 0, at);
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
    expect(await read(behind, 'k29')).toMatchObject({ value: 29 });
  });

  it('stops permanently and gives up leadership when its disk fails', async () => {
    const leader = await start(THREE);
    cluster.hosts.get(leader)!.storage.broken = new Error('EIO');
    await expect(write(leader, 'k', 0, 1)).rejects.toMatchObject({ code: 'agent-failed' });
    expect(cluster.fatal).toEqual([{ host: leader, error: new Error('EIO') }]);
    expect(cluster.store(leader).leadership()).toMatchObject({ self: false });
    cluster.hosts.get(leader)!.up = false;
    expect(await cluster.leader()).not.toBe(leader);
  });

  it('fails waiting calls when it stops', async () => {
    const leader = await start(THREE);
    cluster.partition([leader]);
    const writing = cluster.store(leader).compareAndSet('k', 0, 1);
    const reading = cluster.store(leader).read('k');
    const refused = Promise.all(
      [writing, reading].map((promise) =>
        expect(promise).rejects.toMatchObject({ code: 'agent-failed' }),
      ),
    );
    await cluster.advance(100);
    await cluster.crash(leader);
    await refused;
    await expect(cluster.store(leader).read('k')).rejects.toMatchObject({ code: 'agent-failed' });
  });
});

describe('a node that has started', () => {
  const copyOf = (host: string) => cluster.hosts.get(host)!.storage.reopened();

  it.each(['old', 'empty'])('gets its state back if its disk is %s', async (kind) => {
    const leader = await start(THREE);
    const [victim] = others(leader) as [string];
    const disk = kind === 'old' ? copyOf(victim) : new MemoryStorage();
    await write(leader, 'k1', 0, 1);
    const { term } = cluster.store(leader).leadership();
    await cluster.crash(victim);
    cluster.restart(victim, { disk });
    await cluster.advance(500);
    expect(cluster.store(victim).recovery()).toBeNull();
    expect(await cluster.during(cluster.store(victim).read('k1'))).toMatchObject({ value: 1 });
    expect(cluster.store(leader).leadership()).toEqual({ leader, self: true, term });
    expect(cluster.fatal).toEqual([]);
  });

  it('waits ten seconds for an absent voter, counted from when there is a majority', async () => {
    await start(THREE);
    for (const host of THREE) await cluster.crash(host);
    cluster.restart('a');
    await cluster.advance(30_000);
    cluster.restart('b');
    await cluster.advance(9_000);
    expect(cluster.store('a').recovery()).toEqual({ lost: false, awaited: ['c'] });
    await cluster.advance(4_000);
    expect(cluster.store('a').leadership().leader).not.toBeNull();
  });

  it('does not wait for agents of an older release, which answer no inquiry', async () => {
    const leader = await start(THREE);
    const [newer, older] = others(leader) as [string, string];
    cluster.older.add(leader).add(older);
    await cluster.crash(newer);
    cluster.restart(newer);
    await cluster.advance(100);
    expect(cluster.store(newer).recovery()).toBeNull();

    for (const host of THREE) await cluster.crash(host);
    for (const host of THREE) cluster.restart(host, { trusted: host !== newer });
    await cluster.advance(2_500);
    expect(cluster.store(newer).recovery()).toBeNull();
  });

  it('elects nobody if two of three disks are empty', async () => {
    await start(THREE);
    for (const host of THREE) await cluster.crash(host);
    cluster.restart('a');
    for (const host of ['b', 'c']) cluster.restart(host, { disk: new MemoryStorage() });
    await cluster.advance(30_000);
    expect(cluster.store('a').leadership().leader).toBeNull();
    expect(cluster.store('b').recovery()).toEqual({ lost: true, awaited: ['c'] });
  });

  it('stops if it was absent while the others lost an entry that it has committed', async () => {
    // A snapshot makes the commit index durable.
    const leader = await start(THREE, { compactAfter: { entries: 1, characters: 1e9 } });
    const [victim, behind] = others(leader) as [string, string];
    const disk = copyOf(victim);
    await cluster.crash(behind);
    await write(leader, 'k1', 0, 1);
    await write(leader, 'k2', 0, 2);
    for (const host of [leader, victim]) await cluster.crash(host);
    cluster.restart(victim, { disk });
    cluster.restart(behind);
    await cluster.leader();
    cluster.restart(leader);
    await cluster.advance(1_000);
    expect(cluster.fatal.splice(0)).toEqual([{ host: leader, error: expect.any(Forked) }]);
  });

  it('stops if its disk is from the time when it was the only voter', async () => {
    await start(['a']);
    const disk = copyOf('a');
    for (const host of ['b', 'c']) {
      cluster.addBlank(host);
      await cluster.during(cluster.store('a').addLearner(host));
      await cluster.during(cluster.store('a').promote(host));
    }
    await cluster.advance(500);
    await cluster.crash('a');
    await cluster.leader();
    cluster.restart('a', { disk });
    await cluster.advance(500);
    expect(cluster.fatal.splice(0)).toEqual([{ host: 'a', error: expect.any(Forked) }]);
  });
});

describe('a node that has replaced its former process', () => {
  /** Replaces a node, and returns who leads before any election timeout can have passed. */
  async function replace(host: string, led: boolean): Promise<string[]> {
    await cluster.crash(host);
    cluster.restart(host, { trusted: true });
    await cluster.during(cluster.store(host).campaignAsSuccessor(led));
    await cluster.advance(200);
    cluster.checkLeaders();
    return cluster.names().filter((name) => cluster.store(name).leadership().self);
  }

  it('leads at once if that process was the leader', async () => {
    const leader = await start(THREE);
    expect(await replace(leader, true)).toEqual([leader]);
  });

  it('leads at once if it is one of two voters', async () => {
    const [follower] = others(await start(['a', 'b'])) as [string];
    expect(await replace(follower, false)).toEqual([follower]);
  });

  it('does not disturb the leader of three voters', async () => {
    const leader = await start(THREE);
    expect(await replace(others(leader)[0]!, false)).toEqual([leader]);
  });

  it('does not disturb a leader that was elected in the meantime', async () => {
    const former = await start(THREE);
    await cluster.crash(former);
    const leader = await cluster.leader();
    cluster.restart(former, { trusted: true });
    await cluster.during(cluster.store(former).campaignAsSuccessor(true));
    await cluster.advance(200);
    expect(cluster.store(leader).leadership().self).toBe(true);
    cluster.checkLeaders();
  });
});
