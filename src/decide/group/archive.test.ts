import { describe, expect, it } from 'vitest';
import type { ArchiveRecord } from '../../model/record.ts';
import type { ArchiveReport } from '../../model/report.ts';
import type { ArchiveSettings } from '../../model/spec.ts';
import { memberRecord, memberSpec, reportOn, Scene } from './testing/build.ts';
import { HOST_LOST_MS, RETRY_MS, UNUSABLE_MS } from './archive.ts';
import { ARCHIVE_SLOT, isArchiveSlot } from '../../model/backups.ts';
import { archiversOf } from '../../contract/repositories.ts';

const settings = (patch: Partial<ArchiveSettings> = {}): ArchiveSettings => ({
  to: '/srv/wal',
  source: null,
  flushMs: 1000,
  hosts: null,
  ...patch,
});

/** n1 is the primary on h1, n2 a replica on h2, n3 a logger on h3. */
function scene(patch: Partial<ArchiveSettings> = {}): Scene {
  const s = new Scene();
  const roles = { n1: 'primary', n2: 'replica', n3: 'logger' } as const;
  for (const [i, name] of (['n1', 'n2', 'n3'] as const).entries()) {
    const host = `h${i + 1}`;
    s.spec.members[name] = memberSpec(name, { host, role: roles[name] });
    s.record!.members[name] = memberRecord(name, {
      host,
      role: roles[name] === 'primary' ? 'replica' : roles[name],
    });
    s.report(name, { host });
  }
  s.decide();
  s.spec.archive = settings(patch);
  return s;
}

const archiveOf = (s: Scene, afterMs = 0): ArchiveRecord => s.decide(afterMs).archive!;
const said = (patch: Partial<ArchiveReport> = {}): ArchiveReport => ({
  group: 'main',
  host: 'h2',
  epoch: 1,
  pid: 9,
  state: 'streaming',
  source: 'n3',
  timeline: 1,
  lsn: '0/100',
  segment: null,
  behindMs: 0,
  error: null,
  gap: null,
  ...patch,
});
const names = ({ sources }: ArchiveRecord): string[] => sources.map(({ member }) => member);
/** Advances the clock by `ms`, and decides once a second. Members report unless they are quiet. */
function pass(s: Scene, ms: number): ArchiveRecord {
  for (let left = ms; left > 0; left -= 1000) s.decide(Math.min(1000, left));
  return s.record!.archive!;
}

describe("a standby's host", () => {
  /** By its name, `far` would come first. */
  function withStandby(patch: Partial<ArchiveSettings> = {}): Scene {
    const s = scene(patch);
    s.spec.members['s1'] = memberSpec('s1', { host: 'far', role: 'standby' });
    s.record!.members['s1'] = memberRecord('s1', { host: 'far', role: 'standby' });
    s.report('s1', { host: 'far' });
    s.standbyHosts = ['far'];
    return s;
  }
  /** The present host can't use the repository, until another one gets its turn. */
  function fail(s: Scene): string | null {
    const { host, epoch, attempts } = s.record!.archive!;
    const error = { code: 'permission', message: 'denied', hint: 'allow it' } as const;
    s.archives = [said({ host: host!, epoch, state: 'stopped', error })];
    return s.wait(UNUSABLE_MS * 2 ** attempts).archive!.host;
  }

  it("archives only while no other host answers, not even the primary's", () => {
    const s = withStandby({ hosts: ['far', 'h2'] });
    expect(archiveOf(s).host).toBe('h2');
    s.quiet('n2');
    expect(pass(s, HOST_LOST_MS + 1000).host).toBe('far');
    s.report('n2', { host: 'h2' });
    expect(pass(s, 5000).host).toBe('far');
    expect(pass(s, 7000)).toMatchObject({ host: 'h2', epoch: 3 });
    expect(archiveOf(withStandby({ hosts: ['far', 'h1'] })).host).toBe('h1');
  });

  it('has its turn after all others have failed, and lets them try again much later', () => {
    const s = withStandby();
    expect(archiveOf(s).host).toBe('h2');
    expect([fail(s), fail(s), fail(s)]).toEqual(['h3', 'h1', 'far']);
    s.archives = [said({ host: 'far', epoch: 4 })];
    expect(s.wait(RETRY_MS - 1000).archive!.host).toBe('far');
    expect(archiveOf(s, 1000)).toMatchObject({ host: 'h2', attempts: 0 });
  });

  it('is passed over while a host that comes earlier has not tried', () => {
    const s = withStandby({ hosts: ['h1'] });
    expect(archiveOf(s).host).toBe('h1');
    s.spec.archive = settings();
    expect([fail(s), fail(s), fail(s)]).toEqual(['h2', 'h3', 'far']);
  });
});

describe('the archiving host', () => {
  it('is not chosen if the manifest does not configure archiving', () => {
    expect(new Scene().decide().archive).toBeUndefined();
  });

  it("is not the primary's host, and takes WAL from a logger if there is one", () => {
    const s = scene();
    expect(archiveOf(s)).toMatchObject({ epoch: 1, host: 'h2', to: '/srv/wal', begun: false });
    expect(names(archiveOf(s))).toEqual(['n3', 'n1', 'n2']);
    expect(s.decide().archive).toEqual(archiveOf(s, 60_000));
  });

  it('is one of those that the manifest lists', () => {
    const s = scene({ hosts: ['h1'] });
    expect(archiveOf(s)).toMatchObject({ epoch: 1, host: 'h1' });
    s.spec.archive = settings({ hosts: ['h2', 'h3'] });
    expect(archiveOf(s)).toMatchObject({ epoch: 2, host: 'h2' });
  });

  it('is chosen after a time limit if a member of a new group has not joined', () => {
    const s = scene();
    s.record!.members['n2']!.joined = false;
    s.report('n2', { streamingFrom: null, ready: false });
    expect(s.decide().archive).toBeUndefined();
    expect(pass(s, 11_000)).toMatchObject({ epoch: 1, host: 'h2' });
  });

  it('is kept if its agent is silent for a moment', () => {
    const s = scene();
    archiveOf(s);
    s.archives = [said()];
    s.quiet('n2');
    expect(pass(s, HOST_LOST_MS - 1000)).toMatchObject({ epoch: 1, host: 'h2', begun: true });
  });

  it('is replaced, with a higher epoch, if its agent is silent for long', () => {
    const s = scene();
    archiveOf(s);
    s.quiet('n2');
    s.archives = [said()];
    s.decide();
    s.archives = [null];
    expect(pass(s, HOST_LOST_MS)).toMatchObject({ epoch: 2, host: 'h3', begun: true });
    // Archiving does not move back when the agent of h2 returns.
    s.report('n2', {});
    expect(pass(s, 30_000)).toMatchObject({ epoch: 2, host: 'h3' });
  });

  it('is kept if no other host may archive', () => {
    const s = scene({ hosts: ['h2'] });
    archiveOf(s);
    s.quiet('n2');
    expect(pass(s, 60_000)).toMatchObject({ epoch: 1, host: 'h2' });
  });

  it('changes if it cannot use the repository, after a longer wait each time', () => {
    const s = scene();
    archiveOf(s);
    const error = { code: 'no-such-backup', message: 'it is not mounted' } as const;
    s.archives = [said({ state: 'waiting', lsn: null, error })];
    expect(pass(s, UNUSABLE_MS - 1000)).toMatchObject({ host: 'h2' });
    expect(pass(s, 2000)).toMatchObject({ epoch: 2, host: 'h3', attempts: 1 });
    s.archives = [said({ host: 'h3', epoch: 2, state: 'waiting', lsn: null, error })];
    expect(pass(s, UNUSABLE_MS + 2000)).toMatchObject({ host: 'h3' });
    expect(pass(s, UNUSABLE_MS)).toMatchObject({ epoch: 3, host: 'h1', attempts: 2 });
    s.archives = [said({ host: 'h1', epoch: 3 })];
    expect(pass(s, 2000)).toMatchObject({ host: 'h1', attempts: 0, begun: true });
  });

  it.each(['backup-key', 'program-missing', 'usage', 'operation-failed'] as const)(
    'changes after the error %s, which another host may not have',
    (code) => {
      const s = scene();
      archiveOf(s);
      s.archives = [said({ state: 'waiting', lsn: null, error: { code, message: 'not here' } })];
      expect(pass(s, UNUSABLE_MS + 1000)).toMatchObject({ epoch: 2, host: 'h3' });
    },
  );

  it('is kept when the disk is full, since another host would not help', () => {
    const s = scene();
    archiveOf(s);
    s.archives = [said({ state: 'waiting', error: { code: 'volume-full', message: 'no room' } })];
    expect(pass(s, 60_000)).toMatchObject({ epoch: 1, host: 'h2' });
  });

  it('gets a new epoch with every new repository, even if archiving was off in between', () => {
    const s = scene();
    archiveOf(s);
    s.archives = [said()];
    expect(archiveOf(s)).toMatchObject({ begun: true });
    s.spec.archive = settings({ to: '/srv/other' });
    expect(archiveOf(s)).toMatchObject({ epoch: 2, to: '/srv/other', begun: false });
    s.spec.archive = null;
    expect(archiveOf(s)).toMatchObject({ epoch: 2, host: null });
    expect(s.events).toEqual(['archive-off']);
    s.spec.archive = settings();
    expect(archiveOf(s)).toMatchObject({ epoch: 3, host: 'h2', begun: false });
  });
});

describe('the source of archived WAL', () => {
  it('is the primary while the logger is down, and the logger again once it has been healthy for a while', () => {
    const s = scene();
    archiveOf(s);
    s.quiet('n3');
    pass(s, 3000);
    expect(names(pass(s, 2000))[0]).toBe('n3');
    expect(names(pass(s, 6000))).toEqual(['n1', 'n2', 'n3']);
    s.report('n3', reportOn('n3', { host: 'h3' }));
    expect(names(pass(s, 5000))[0]).toBe('n1');
    expect(names(pass(s, 7000))[0]).toBe('n3');
  });

  it('is not a logger that lacks the WAL that has to be archived next', () => {
    const s = scene();
    s.archives = [said({ lsn: '0/100' })];
    archiveOf(s);
    s.report('n3', { oldest: '0/200' });
    expect(names(pass(s, 7000))[0]).toBe('n1');
  });

  it('is a replica if the manifest asks for one', () => {
    expect(names(archiveOf(scene({ source: 'replica' })))).toEqual(['n2', 'n1', 'n3']);
  });

  it('keeps WAL in a slot on the primary and on each replica, until archiving is turned off', () => {
    const s = scene();
    const { members } = s.decide();
    const slots = (goal: object): string[] => ('slots' in goal ? (goal.slots as string[]) : []);
    expect(slots(members['n1']!.goal)).toContain(ARCHIVE_SLOT);
    expect(slots(members['n2']!.goal)).toEqual([ARCHIVE_SLOT]);
    expect(slots(members['n3']!.goal)).toEqual([]);
    s.spec.archive = null;
    expect(JSON.stringify(s.decide())).not.toContain(ARCHIVE_SLOT);
  });
});

describe('several repositories', () => {
  function listing(s: Scene, ...places: string[]): Record<string, unknown>[] {
    s.spec.repositories = places.map((to) => ({ archive: settings({ to }) }));
    s.spec.archive = s.spec.repositories[0]!.archive;
    return archiversOf(s.decide()).map(({ to, host, epoch }) => ({ to, host, epoch }));
  }
  const slotsOf = (s: Scene): string[] => {
    const { goal } = s.record!.members['n1']!;
    return goal.kind === 'primary' ? goal.slots.filter(isArchiveSlot) : [];
  };

  it('keep their archivers and slots when the list changes', () => {
    const s = scene();
    const [a, b] = [
      { to: '/a', host: 'h2', epoch: 1 },
      { to: '/b', host: 'h2', epoch: 2 },
    ];
    expect(listing(s, '/a')).toEqual([a]);
    expect(listing(s, '/b', '/a')).toEqual([a, b]);
    expect(slotsOf(s)).toEqual([ARCHIVE_SLOT, `${ARCHIVE_SLOT}_1`]);
    expect(listing(s, '/b')).toEqual([{ ...a, host: null }, b]);
    expect(slotsOf(s)).toEqual([`${ARCHIVE_SLOT}_1`]);
  });

  it('get a higher epoch if they return with another archiver', () => {
    const s = scene();
    listing(s, '/a', '/b');
    listing(s, '/a', '/c');
    expect(listing(s, '/b', '/c')).toMatchObject([
      { to: '/b', epoch: 4 },
      { to: '/c', epoch: 3 },
    ]);
  });

  it('change their hosts independently', () => {
    const s = scene();
    listing(s, '/a', '/b');
    const error = { code: 'permission', message: 'no' } as const;
    s.archives = [said(), said({ epoch: 2, state: 'waiting', error })];
    pass(s, UNUSABLE_MS + 2_000);
    expect(archiversOf(s.record)).toMatchObject([
      { host: 'h2', epoch: 1 },
      { host: 'h3', epoch: 3 },
    ]);
  });
});
