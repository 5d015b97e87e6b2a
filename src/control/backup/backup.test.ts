import { describe, expect, it } from 'vitest';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import { loadManifest } from '../../manifest/load.ts';
import { restoredManifest } from '../plan/first-manifest.ts';
import { chooseWalSource } from '../../jobs/backup/archive.ts';
import { chooseSource, describeCopy } from '../../jobs/backup/take.ts';
import type { BackupInfo } from '../../contract/backups.ts';

const member = (name: string, role: string, more: Partial<MemberStatus> = {}): MemberStatus =>
  ({ name, role, pid: 1, state: 'streaming', lagBytes: 0, problems: [], ...more }) as MemberStatus;
const group = (members: MemberStatus[], primary: string | null = 'n1'): GroupStatus =>
  ({ name: 'main', primary, members }) as GroupStatus;
const codeOf = (work: () => unknown): unknown => {
  try {
    return (work() as MemberStatus).name;
  } catch (error) {
    return (error as { code?: unknown }).code;
  }
};

describe('chooseSource', () => {
  const all = group([
    member('n1', 'primary'),
    member('n2', 'replica', { lagBytes: 9 }),
    member('n3', 'replica', { lagBytes: 3 }),
    member('l1', 'logger'),
    member('s1', 'standby', { pid: null }),
  ]);

  it.each([
    ['primary', 'n1'],
    ['replica', 'n3'],
    ['n2', 'n2'],
    ['l1', 'no-such-member'],
    ['n9', 'no-such-member'],
    ['s1', 'unsafe'],
  ])('for the source %s, gives %s', (wanted, chosen) => {
    expect(codeOf(() => chooseSource(all, wanted))).toBe(chosen);
  });

  it('avoids damaged members, unless one is asked for or no other is there', () => {
    const problems = [{ code: 'page-damaged' }] as MemberStatus['problems'];
    const primary = member('n1', 'primary', { state: 'running', problems });
    const replica = member('n2', 'replica', { problems });
    const some = group([primary, replica, member('n3', 'replica', { lagBytes: 9 })]);
    const wishes = [undefined, 'replica', 'primary', 'n2'];
    expect(wishes.map((wish) => chooseSource(some, wish).name)).toEqual(['n3', 'n3', 'n1', 'n2']);
    expect(chooseSource(group([primary, replica]), undefined).name).toBe('n1');
    expect(chooseSource(all, undefined).name).toBe('n1');
  });

  it('reports that no member is available', () => {
    expect(
      codeOf(() => chooseSource(group([member('n1', 'primary', { pid: null })]), 'replica')),
    ).toBe('no-such-member');
    expect(codeOf(() => chooseSource(group([], null), 'primary'))).toBe('unsafe');
  });
});

describe('chooseWalSource', () => {
  it('chooses the primary, or a running logger', () => {
    const both = group([
      member('n1', 'primary'),
      member('l1', 'logger', { pid: null }),
      member('l2', 'logger'),
    ]);
    expect([
      chooseWalSource(both, 'primary')?.name,
      chooseWalSource(both, 'logger')?.name,
      chooseWalSource(group([], null), 'primary'),
    ]).toEqual(['n1', 'l2', null]);
  });
});

describe('describeCopy', () => {
  it('shows progress, speed and remaining time', () => {
    expect(describeCopy({ step: 'copy', done: 50 << 20, total: 200 << 20 }, 1000)).toBe(
      '25 % of 200 MB, 50.0 MB/s, 3.0 s left',
    );
    expect(describeCopy({ step: 'copy', done: 0, total: 0 }, 0)).toBe('0 % of 0 B, 0 B/s');
    expect(describeCopy({ step: 'checkpoint', done: 0, total: 0 }, 0)).toBe(
      'waiting for a checkpoint',
    );
  });
});

describe('restoredManifest', () => {
  it('is a valid manifest with the settings of the group, whatever their values', () => {
    const settings = { work_mem: '8MB', search_path: "\"$user\", 'it''s # here'" };
    const info = {
      label: 'x',
      group: 'main',
      cluster: 'shop',
      major: 18,
      settings,
    } as unknown as BackupInfo;
    const text = restoredManifest({
      cluster: 'rescue',
      info,
      target: 'the restore point "a\nb: {"',
      port: 5444,
    });
    const loaded = loadManifest(text, { file: 'x', baseDir: '/' });
    expect(loaded).toMatchObject({
      ok: true,
      spec: {
        cluster: 'rescue',
        engine: { version: 18 },
        groups: {
          main: {
            storage: 'local',
            settings,
            members: { n1: { role: 'primary', port: 5444, path: null } },
          },
        },
      },
    });
    expect(
      loadManifest(
        restoredManifest({
          cluster: 'rescue',
          info: { ...info, settings: {} },
          target: 'x',
          port: null,
        }),
        { file: 'x', baseDir: '/' },
      ),
    ).toMatchObject({ ok: true });
  });
});
