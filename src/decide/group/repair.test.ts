import { describe, expect, it } from 'vitest';
import { explainStartFailure } from '../../engine/explain.ts';
import type { MemberReport } from '../../model/report.ts';
import { toReport } from '../../system/errors.ts';
import { walError } from '../../volume/wal-disk/marks.ts';
import { waitOf } from '../health/waits.ts';
import { Scene, down, LACKS_WAL } from './testing/build.ts';

const HOUR_MS = 3_600_000;
const GB = 1024 ** 3;
const disk = (freeBytes: number) => ({
  freeBytes,
  totalBytes: 9 * GB,
  full: freeBytes === 0,
  dataBytes: 2 * GB,
});
const apart = { streamingFrom: null, state: 'catching-up' } as const;
const paused = { server: { startedAt: '', replayedAt: null, replayPaused: true } };
const failing = (log: string) => ({ ...down(false), failures: 9, error: explainStartFailure(log) });
const IN_REPLAY = '\nLOG:  startup process (PID 7) exited with exit code 1';

function quorum(): Scene {
  const scene = new Scene();
  Object.assign(scene.spec, { storage: 'local', volume: null, commit: 'quorum' });
  scene.record!.voters = ['n1', 'n2', 'n3'];
  scene.flush = '0/9000000';
  scene.report('n1', { lsn: '0/9000000', history: [], disk: disk(5 * GB) }).decide();
  return scene;
}

const waitOfN2 = ({ spec, record, reports }: Scene) =>
  waitOf({ spec, record: record!, reportOf: (name) => reports[name] ?? null }, 'n2');

describe('a member keeps its data', () => {
  it.each<[string, Partial<MemberReport>, string]>([
    ['is behind', { ...apart, received: '0/5000100' }, 'replayed another 80 MB'],
    ['is paused', { ...LACKS_WAL, ...paused }, 'when its replay is resumed'],
    ['is full', { ...LACKS_WAL, disk: disk(0) }, 'waits for space'],
    ['has no room for a copy', { ...LACKS_WAL, disk: disk(GB) }, 'about 2400 MB of free space'],
  ])('and says what it waits for, if it %s', (_, report, words) => {
    const scene = quorum().report('n2', report);
    expect(scene.wait(HOUR_MS).members['n2']?.incarnation).toBe(1);
    expect(waitOfN2(scene)).toContain(words);
  });

  it.each([
    'FATAL:  could not load pg_hba.conf',
    'FATAL:  could not load server certificate file "x": no start line',
    `FATAL:  out of memory${IN_REPLAY}`,
    `FATAL:  could not extend file "base/5/1": Disk quota exceeded${IN_REPLAY}`,
    `FATAL:  could not extend file "base/5/1": wrote only 4096 of 8192 bytes\nHINT:  Check free disk space.${IN_REPLAY}`,
  ])('if it does not start for another reason: %s', (log) => {
    expect(quorum().report('n2', failing(log)).wait(HOUR_MS).members['n2']?.incarnation).toBe(1);
  });

  it('until its next attempt has confirmed that its WAL folder is missing', () => {
    const error = toReport(walError({ path: '/wal/n2', mount: '/wal' }, 'missing'));
    const scene = quorum().report('n2', { ...down(false), failures: 9, error });
    expect(scene.wait(9_000).members['n2']?.incarnation).toBe(1);
    expect(scene.wait(3_000).members['n2']?.incarnation).toBe(2);
  });

  it('with `reinit: manual`, which is an event once and stops no failover', () => {
    const scene = quorum().report('n2', LACKS_WAL);
    scene.spec.reinit = 'manual';
    scene.wait(11_000);
    expect(scene.events).toEqual(['repair-withheld']);
    expect(scene.decide(HOUR_MS).members['n2']?.incarnation).toBe(1);
    expect(scene.events).toEqual([]);
    expect(waitOfN2(scene)).toContain('pgorbit reinit n2');
    expect(scene.report('n1', down(false)).decide().promotion).not.toBeNull();
  });

  it('while the only other voter, which has less WAL, is repaired', () => {
    const scene = quorum()
      .report('n2', { ...LACKS_WAL, received: '0/200' })
      .report('n3', LACKS_WAL);
    scene.wait(11_000);
    expect(scene.decide(HOUR_MS).members).toMatchObject({
      n2: { incarnation: 1 },
      n3: { incarnation: 2 },
    });
    scene.report('n3', { incarnation: 2, error: null, streamingFrom: '127.0.0.1:5432' });
    expect(scene.wait(11_000).members['n2']?.incarnation).toBe(2);
  });
});

it.each<[string, Partial<MemberReport>]>([
  ['its WAL is gone', { ...LACKS_WAL, disk: disk(3 * GB) }],
  ['it has WAL that the primary lacks', { ...apart, received: '0/A000000' }],
  ['its replay fails', failing(`FATAL:  invalid page in block 3${IN_REPLAY}`)],
  ['its control file is missing', failing('postgres: could not find the database system')],
])('a member is repaired if %s', (_, report) => {
  const { members } = quorum().report('n2', report).wait(11_000);
  expect(members['n2']).toMatchObject({ incarnation: 2, automatic: true });
});
