import { expect, it } from 'vitest';
import { writeComplete } from '../../backup/archive/complete.ts';
import { encodeInfo, INFO_FILE } from '../../backup/info.ts';
import { lockOut } from '../../backup/owner.ts';
import { openRepository, SystemFolder } from '../../backup/repository.ts';
import type { Target } from '../../backup/restore/target.ts';
import type { Store } from '../../backup/store.ts';
import { described } from '../../backup/testing/described.ts';
import type { Control } from '../../common/control.ts';
import { formatTime } from '../../common/units.ts';
import { errorOf, temporaryFolder } from '../../system/testing/fixtures.ts';
import type { StoredBackup } from '../stored.ts';
import { refuseReplaced } from './replaced.ts';

const day = (number: number): number => Date.UTC(2026, 0, number);
const repository = (): Promise<Store> => openRepository(temporaryFolder(), { make: true });
const folderOf = (store: Store, cluster: string): SystemFolder =>
  SystemFolder.of(store, cluster, 'main', '7');

async function backUp(store: Store, cluster: string, at: number): Promise<StoredBackup> {
  const [system, info] = [folderOf(store, cluster), described(at, { cluster })];
  await store.put(system.key('backups', info.label, INFO_FILE), encodeInfo(info));
  return { system, info };
}

const replace = (store: Store, lost: string, successor: string, at: number): Promise<void> =>
  lockOut(
    folderOf(store, lost),
    { cluster: successor, clusterId: successor },
    { lost, successor, at: new Date(at).toISOString(), signature: '' },
  );

it('follows successors through all repositories, and goes on only with an earlier target', async () => {
  const [a, b] = [await repository(), await repository()];
  const backup = await backUp(a, 'shop', day(1));
  const warnings: string[] = [];
  const control = { progress: { warn: (text: string) => void warnings.push(text) } } as Control;
  const outcome = (target: Target): Promise<unknown> =>
    errorOf(refuseReplaced(control, [a, b], backup, target));
  expect(await outcome({ kind: 'latest' })).toBe('no error');

  await replace(b, 'shop', 'saved', day(2));
  await replace(a, 'saved', 'third', day(3));
  await backUp(b, 'third', day(4));
  await writeComplete(folderOf(a, 'third'), { at: day(5), timeline: 1, lsn: '0/1' });
  const [second, third, fourth, fifth] = [2, 3, 4, 5].map((one) => formatTime(day(one)));
  const message = `cluster shop was replaced by saved at ${second}, which has stored nothing here; and that by third at ${third}, which has archived its commits up to ${fifth} and taken its last backup at ${fourth}. This restore lacks all that saved and third committed`;
  const refusal = {
    exitCode: 3,
    message,
    hint: expect.stringContaining(`--repo ${b.where} --cluster third`),
  };
  expect(await outcome({ kind: 'latest' })).toMatchObject(refusal);
  expect(await outcome({ kind: 'time', text: '', ms: day(3) })).toMatchObject(refusal);
  expect(warnings).toEqual([]);
  expect(await outcome({ kind: 'time', text: '', ms: day(2) - 1 })).toBe('no error');
  expect(warnings).toEqual([message]);

  // A name that comes round again ends the chain.
  await replace(a, 'third', 'saved', day(6));
  expect(await outcome({ kind: 'latest' })).toMatchObject(refusal);
});
