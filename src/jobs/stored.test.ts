import { rmSync } from 'node:fs';
import { beforeEach, afterEach, expect, it, vi } from 'vitest';
import { readCoverage } from '../backup/coverage.ts';
import { lineOf } from '../backup/mistakes/line.ts';
import { pruneBackups } from '../backup/remove.ts';
import type { SystemFolder } from '../backup/repository.ts';
import { locate } from '../backup/restore/locate.ts';
import { agedRepository } from '../backup/testing/aged.ts';
import { QUIET, repositoryPath } from '../backup/testing/server.ts';
import type { BackupInfo } from '../contract/backups.ts';
import { cleanUpIn, errorOf } from '../system/testing/fixtures.ts';
import { backupFor } from './restore/choose.ts';
import { readWindow } from './restore/window.ts';
import { listSystems, plainBackup } from './stored.ts';

const cleanup = cleanUpIn(afterEach);
const LOST = '000000010000000000000006';
let system: SystemFolder;
let infos: BackupInfo[];

beforeEach(async () => {
  const age = { days: 6, segmentsADay: 4, segmentSize: 1 << 20 };
  ({ system, infos } = await agedRepository(repositoryPath(cleanup), age));
  rmSync(system.path('wal', LOST));
});

const whose = { cluster: 'shop', group: 'main', systemIdentifier: '7', isSharded: false };

it.each<[string, () => Promise<unknown>]>([
  ['a listing', () => listSystems([system])],
  ['retention', () => pruneBackups(system, 2)],
  ['the schedule', () => readCoverage(system, false)],
  ['the recovery window', () => readWindow(system.store, whose)],
  ['the choice of a backup', () => backupFor(system, 'latest', { kind: 'latest' })],
  ['the history of an undo', () => lineOf(system)],
  ['a search', () => errorOf(locate(system, 'latest', { kind: 'name', name: 'none' }, QUIET))],
])('%s lists the archive once', async (_, work) => {
  const names = vi.spyOn(system.store, 'names');
  await work();
  expect(names.mock.calls.filter(([folder]) => folder === system.key('wal'))).toHaveLength(1);
});

it('a gap concerns the backups before it, and no others', async () => {
  const { backups } = await listSystems([system]);
  expect(backups.map((one) => plainBackup(one).walMissing)).toEqual([
    [LOST],
    [LOST],
    [],
    [],
    [],
    [],
  ]);
  expect((await readCoverage(system, false)).current).toEqual(infos.slice(2));
  const damaged = new Set(['00000001000000000000000E', '00000001000000000000000A']);
  expect((await readCoverage(system, false, damaged)).current).toEqual(infos.slice(4));
});
