import { describe, expect, it } from 'vitest';
import type { GroupRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { EVERYTHING } from '../../system/testing/long-tests.ts';
import { SEED, seeded } from '../../system/testing/random.ts';
import { down, memberRecord, reportOn, Scene } from '../group/testing/build.ts';
import { claimFor, GrantedLeases, HeldLeases } from './check-leases.ts';

const LEASE = 1_600;
const OVER = 1_900;
const HOSTS = ['h1', 'h2', 'h3'];
const memberOn = (host: string) => host.replace('h', 'n');

function recordOf(term: number, primary: string | null): GroupRecord {
  const members = HOSTS.map((host) => [memberOn(host), memberRecord(memberOn(host), { host })]);
  return { ...new Scene().record!, term, primary, members: Object.fromEntries(members) };
}

describe('a claim', () => {
  const record = new Scene().record!;
  const claim = { group: 'main', member: 'n1', term: 1, pid: 100 };
  const silent = reportOn('n1', { ready: false, inRecovery: null, state: 'starting' });

  it('is made for the primary of the term, once its server accepts writes in that term', () => {
    expect(claimFor(record, reportOn('n1'), undefined)).toEqual(claim);
    expect(claimFor(record, reportOn('n1', { term: 0 }), undefined)).toBeNull();
    expect(claimFor(record, reportOn('n1', { inRecovery: true }), claim)).toBeNull();
    expect(claimFor(record, silent, undefined)).toBeNull();
  });

  it('is made for the candidate of a failover once it is promoted, and no sooner', () => {
    const scene = new Scene();
    scene.reports['n1'] = reportOn('n1', down(false));
    scene.decide();
    const { promotion, term } = scene.record!;
    const claimOn = (report: Partial<MemberReport>) =>
      claimFor(scene.record!, reportOn(promotion!.candidate, report), undefined);
    expect([claimOn({ term }), claimOn({ inRecovery: false })]).toEqual([null, null]);
    expect(claimOn({ term, inRecovery: false })).toMatchObject({
      member: promotion!.candidate,
      term,
    });
  });

  it('is not made for a replica that somebody has promoted by hand', () => {
    expect(claimFor(record, reportOn('n2', { inRecovery: false }), undefined)).toBeNull();
  });

  it('outlasts a server that is too busy to answer, but not another server', () => {
    expect(claimFor(record, silent, claim)).toEqual(claim);
    expect(claimFor(record, { ...silent, pid: 101 }, claim)).toBeNull();
  });

  it('ends with a crash, a stop, an order to stop, and a new term', () => {
    const members = { ...record.members, n1: memberRecord('n1', { goal: { kind: 'stop' } }) };
    expect([
      claimFor(record, reportOn('n1', down(false)), claim),
      claimFor(record, reportOn('n1', { cleanStop: false }), claim),
      claimFor(record, reportOn('n1', { state: 'stopping' }), claim),
      claimFor({ ...record, members }, reportOn('n1'), claim),
      claimFor({ ...record, term: 2, primary: null }, reportOn('n1'), claim),
    ]).toEqual([null, null, null, null, null]);
  });

  it('is made for the leading member of a standby site while it is in recovery', () => {
    const site: GroupRecord = { ...record, standbySite: true, primary: 'n2' };
    expect(claimFor(site, reportOn('n2'), undefined)?.member).toBe('n2');
    expect(claimFor(site, reportOn('n2', { inRecovery: false }), undefined)).toBeNull();
  });
});

describe('the leading agent', () => {
  const ask = (leases: GrantedLeases, host: string, term: number, now: number, holds = false) =>
    leases.take(
      host,
      { term: 1, leases: [{ group: 'main', member: memberOn(host), term, holds }] },
      now,
      () => ({
        record: recordOf(term, memberOn(host)),
        overMs: OVER,
      }),
    ).length === 1;
  const release = (leases: GrantedLeases, host: string) =>
    leases.take(host, { term: 1, leases: [] }, 0, () => null);

  it('gives the successor the lease as soon as it is released, or has expired', () => {
    const [released, expired] = [new GrantedLeases(1, 0), new GrantedLeases(1, 0)];
    for (const leases of [released, expired]) {
      expect(ask(leases, 'h1', 1, 5_000)).toBe(true);
      expect(ask(leases, 'h2', 2, 5_010)).toBe(false);
    }
    release(released, 'h1');
    expect(ask(released, 'h2', 2, 5_020)).toBe(true);
    expect(ask(expired, 'h2', 2, 4_999 + OVER)).toBe(false);
    expect(ask(expired, 'h2', 2, 5_000 + OVER)).toBe(true);
  });

  it('renews a lease that its predecessor gave, and otherwise waits for all hosts', () => {
    expect(ask(new GrantedLeases(1, 0), 'h1', 1, 10, true)).toBe(true);
    const leases = new GrantedLeases(1, 0);
    release(leases, 'h2');
    expect(ask(leases, 'h1', 1, 10)).toBe(false);
    release(leases, 'h3');
    expect(ask(leases, 'h1', 1, 20)).toBe(true);
  });

  it('does not believe a report that was on its way while another agent led', () => {
    const leases = new GrantedLeases(1, 0);
    for (const host of ['h2', 'h3']) leases.take(host, { term: 0, leases: [] }, 0, () => null);
    expect(ask(leases, 'h1', 1, 10)).toBe(false);
  });

  it('refuses a claim of another term or member than the record has', () => {
    const take = (host: string, member: string, term: number) =>
      new GrantedLeases(1, 0).take(
        host,
        { term: 1, leases: [{ group: 'main', member, term, holds: true }] },
        9e9,
        () => ({
          record: recordOf(2, 'n1'),
          overMs: OVER,
        }),
      );
    expect([take('h1', 'n1', 1), take('h2', 'n2', 2), take('h2', 'n1', 2)]).toEqual([[], [], []]);
    expect(take('h1', 'n1', 2)).toEqual(['main']);
  });
});

/**
 * Hosts learn of terms late, messages are delayed, reordered and lost, and the leadership changes.
 * @returns for how many steps one host and several hosts have held the lease
 */
function play(seed: number, overMs: number): { one: number; several: number } {
  const random = seeded(seed);
  const records = [recordOf(1, 'n1')];
  const hosts = HOSTS.map((name) => ({ name, knows: 0, id: 0, held: new HeldLeases(() => {}) }));
  let leader = { leases: new GrantedLeases(1, 0), newest: new Map<string, number>() };
  let flying: { at: number; arrive: (now: number) => void }[] = [];
  const send = (now: number, arrive: (now: number) => void) => {
    if (random(10) > 0) flying.push({ at: now + random(random(5) === 0 ? 3_000 : 60), arrive });
  };
  const steps = { one: 0, several: 0 };
  for (let now = 0; now < 60_000; now += 20) {
    if (random(80) === 0) records.push(recordOf(records.length + 1, memberOn(HOSTS[random(3)]!)));
    if (random(150) === 0)
      leader = { leases: new GrantedLeases(leader.leases.term + 1, now), newest: new Map() };
    for (const host of hosts) {
      if (random(40) === 0) host.knows = records.length - 1;
      if (random(10) > 0) continue;
      const { term, primary } = records[host.knows]!;
      const member = memberOn(host.name);
      const runs = primary === member && random(20) > 0;
      host.held.claim(runs ? [{ group: 'main', member, term, pid: 1 }] : []);
      const [id, sent] = [++host.id, now];
      const claims = { term: leader.leases.term, leases: host.held.report(id, now) };
      send(now, (arrived) => {
        if (id < (leader.newest.get(host.name) ?? 0)) return;
        leader.newest.set(host.name, id);
        const record = records.at(-1)!;
        for (const group of leader.leases.take(host.name, claims, arrived, () => ({
          record,
          overMs,
        })))
          send(arrived, () => host.held.granted(group, id, sent + LEASE));
      });
    }
    const due = flying.filter(({ at }) => at <= now);
    flying = flying.filter(({ at }) => at > now);
    for (const { arrive } of due) arrive(now);
    const { length } = hosts.filter(({ name, held }) => held.holds('main', memberOn(name), now));
    if (length > 0) steps[length === 1 ? 'one' : 'several'] += 1;
  }
  return steps;
}

describe('in random histories', () => {
  const seeds = Array.from({ length: EVERYTHING ? 5_000 : 100 }, (_, i) => SEED * 1_000 + i);

  it('two hosts never hold the lease at the same time', () => {
    for (const seed of seeds) {
      const { one, several } = play(seed, OVER);
      expect({ seed, several }).toEqual({ seed, several: 0 });
      expect(one).toBeGreaterThan(0);
    }
  });

  it('they do if the leading agent waits for less than the lease', () => {
    expect(seeds.some((seed) => play(seed, LEASE / 2).several > 0)).toBe(true);
  });
});
