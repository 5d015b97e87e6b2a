import { describe, expect, it } from 'vitest';
import type { Chain } from '../chain.ts';
import { chooseBackup, parseTarget, refuseTarget, targetSettings, textOf } from './target.ts';
import { codeOf } from '../../system/testing/fixtures.ts';
import type { BackupInfo } from '../../contract/backups.ts';

const info = (label: string, stopLsn: string, stoppedAt: string): BackupInfo =>
  ({ label, stopLsn, stoppedAt }) as BackupInfo;
const infos = [
  info('a', '0/2000100', '2026-11-21T10:00:00.500Z'),
  info('b', '0/4000100', '2026-11-21T12:00:00.000Z'),
];
const chain = (missing: string[] = []): Chain => ({
  history: { timeline: 1, parents: [] },
  segmentSize: 1 << 24,
  runs: [],
  missing,
  end: 0x6000000n,
});

describe('parseTarget', () => {
  it.each([
    ['2026-11-21 11:30:00Z', '2026-11-21 11:30:00.000000+00'],
    ['2026-11-21T11:30:00.123456Z', '2026-11-21 11:30:00.123456+00'],
    ['2026-11-21 11:30:00.25+01', '2026-11-21 10:30:00.250000+00'],
    ['2026-11-21 01:30+0530', '2026-11-20 20:00:00.000000+00'],
    ['2026-11-21 11:30:00 UTC', '2026-11-21 11:30:00.000000+00'],
  ])('reads the time %s', (text, utc) => {
    expect(parseTarget(text)).toMatchObject({ kind: 'time', text: utc });
  });

  it('interprets a time without a zone as local time', () => {
    expect(parseTarget('2026-11-21 11:30:00')).toMatchObject({
      kind: 'time',
      ms: new Date(2026, 10, 21, 11, 30).getTime(),
    });
  });

  it('distinguishes WAL positions, names of restore points, and "latest"', () => {
    expect(parseTarget('0/16b3748')).toEqual({ kind: 'lsn', lsn: '0/16B3748' });
    expect(parseTarget('before the mistake')).toEqual({ kind: 'name', name: 'before the mistake' });
    expect(parseTarget('latest')).toEqual({ kind: 'latest' });
  });

  it.each([
    ['1234', { kind: 'xid', xid: '1234', inclusive: true }],
    ['before xid 1234', { kind: 'xid', xid: '1234', inclusive: false }],
    ['the end of this backup', { kind: 'end' }],
    ['immediate', { kind: 'end' }],
    ['2026/11/21 9:05 UTC', { kind: 'time', text: '2026-11-21 09:05:00.000000+00' }],
  ])('reads %j, and writes it so that it means the same', (text, target) => {
    expect(parseTarget(text)).toMatchObject(target);
    expect(parseTarget(textOf(parseTarget(text)))).toEqual(parseTarget(text));
  });

  it.each(['', '2026-13-45 11:30:00', '2026-02-31 10:00', '20261121', 'x'.repeat(64)])(
    'refuses %j',
    (text) => {
      expect(codeOf(() => parseTarget(text))).toBe('usage');
    },
  );
});

describe('chooseBackup', () => {
  it('chooses the newest backup that ended before the target', () => {
    expect(chooseBackup(infos, parseTarget('2026-11-21 11:59:59Z')).label).toBe('a');
    expect(chooseBackup(infos, parseTarget('2026-11-21 12:00:00Z')).label).toBe('b');
    expect(chooseBackup(infos, parseTarget('0/40000FF')).label).toBe('a');
    expect(chooseBackup(infos, parseTarget('0/4000100')).label).toBe('b');
    expect(chooseBackup(infos, parseTarget('latest')).label).toBe('b');
  });

  it('refuses a target before the end of the oldest backup', () => {
    expect(codeOf(() => chooseBackup(infos, parseTarget('2026-11-21 10:00:00.499999Z')))).toBe(
      'target-unreachable',
    );
    expect(codeOf(() => chooseBackup([], parseTarget('latest')))).toBe('no-such-backup');
  });
});

describe('refuseTarget', () => {
  it.each([
    ['latest', [], null],
    ['latest', ['x'], 'backup-damaged'],
    ['0/6000000', ['x'], null],
    ['0/6000001', [], 'target-unreachable'],
    ['0/2000000', [], 'target-unreachable'],
    ['a name', ['x'], null],
  ])('%s with %j missing: %s', (target, missing, code) => {
    expect(codeOf(() => refuseTarget(infos[0]!, chain(missing), parseTarget(target)))).toBe(code);
  });
});

describe('targetSettings', () => {
  it('makes an LSN target exclusive, and a time target inclusive', () => {
    expect(targetSettings(parseTarget('0/10'))).toEqual({
      recovery_target_lsn: '0/10',
      recovery_target_inclusive: 'off',
    });
    expect(targetSettings(parseTarget('2026-11-21 11:30:00Z'))).toEqual({
      recovery_target_time: '2026-11-21 11:30:00.000000+00',
    });
    expect(targetSettings(parseTarget('latest'))).toEqual({});
  });
});
