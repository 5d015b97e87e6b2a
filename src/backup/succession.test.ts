import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { Succession } from '../model/upgrade.ts';
import { readComplete } from './archive/complete.ts';
import { encodeInfo } from './info.ts';
import { claimSystem } from './owner.ts';
import { removeBackup } from './remove.ts';
import { openRepository, SystemFolder } from './repository.ts';
import type { Target } from './restore/target.ts';
import type { Store } from './store.ts';
import {
  chooseInSuccession,
  noteSuccessions,
  refuseBeforeFirstBackup,
  refuseOtherSystem,
} from './succession.ts';
import { described } from './testing/described.ts';

const END = { timeline: 1, lsn: '0/900' };
const UPGRADE: Succession = { from: '15', to: '18', at: 1000, end: END, start: '0/5000' };
const ROLLBACK: Succession = { from: '18', to: '15', at: 2000, end: null, start: null };
const SHOP = { cluster: 'shop', group: undefined };
const SEGMENT = '000000010000000000000002';

let dir: string;
let store: Store;
const system = (identifier: string): SystemFolder =>
  SystemFolder.of(store, 'shop', 'main', identifier);
const time = (ms: number): Target => ({ kind: 'time', ms, text: new Date(ms).toISOString() });
const chosen = async (wanted?: string, target?: Target): Promise<string> =>
  (await chooseInSuccession(store, SHOP, wanted, target)).name;

async function backUp(systemIdentifier: string, at: number): Promise<string> {
  const info = described(at, { systemIdentifier });
  const folder = system(systemIdentifier);
  await store.put(folder.key('backups', info.label, 'backup.json'), encodeInfo(info));
  await store.put(folder.key('wal', SEGMENT), Buffer.from('WAL'));
  return info.label;
}

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'pgorbit-succession-'));
  store = await openRepository(dir, { make: true });
});
afterEach(() => rm(dir, { recursive: true }));

it("does not let the upgrade of a copy end its source's system", async () => {
  await backUp('15', 0);
  const history = async () => ({ timeline: 1, parents: [] });
  await claimSystem(system('15'), { clusterId: 'source', history });
  await noteSuccessions(system('18'), [UPGRADE], 'copy');
  expect(await chosen()).toBe('shop-main-15');
  expect(await readComplete(system('15'))).toBeNull();
});

it('chooses the system that the group had at a time, or that has a backup', async () => {
  const label = await backUp('15', 0);
  await noteSuccessions(system('18'), [UPGRADE], 'id');
  expect([await chosen(), await chosen(label)]).toEqual(['shop-main-18', 'shop-main-15']);
  // The record may have forgotten earlier changes.
  await noteSuccessions(system('15'), [ROLLBACK], 'id');
  const systems = await Promise.all(
    [999, 1000, 1999, 2000].map((ms) => chosen('latest', time(ms))),
  );
  expect(systems.map((name) => name.slice(-2))).toEqual(['15', '18', '18', '15']);
  expect(await chosen()).toBe('shop-main-15');
});

it('does not choose among systems that are not related', async () => {
  await backUp('15', 0);
  await backUp('77', 0);
  await noteSuccessions(system('18'), [UPGRADE], 'id');
  await expect(chosen()).rejects.toMatchObject({ code: 'usage' });
});

it('refuses a time of another system, and says which one has it', async () => {
  await backUp('15', 0);
  await noteSuccessions(system('18'), [UPGRADE], 'id');
  const hint = expect.stringContaining('--cluster shop-main-15');
  await expect(refuseOtherSystem(system('18'), time(999))).rejects.toMatchObject({ hint });
  await expect(refuseBeforeFirstBackup(system('18'))).rejects.toMatchObject({ hint });
  await expect(refuseOtherSystem(system('15'), time(999))).resolves.toBeUndefined();
});

it('closes the former archive once, and only for the system that follows', async () => {
  await backUp('15', 0);
  await noteSuccessions(system('15'), [UPGRADE], 'id');
  expect(await readComplete(system('15'))).toBeNull();
  await noteSuccessions(system('18'), [UPGRADE], 'id');
  expect(await readComplete(system('15'))).toEqual({ at: 1000, ...END });
  await rm(system('15').path(), { recursive: true });
  await noteSuccessions(system('18'), [UPGRADE], 'id');
  expect((await SystemFolder.all(store)).map(({ name }) => name)).toEqual(['shop-main-18']);
});

it('removes the WAL of a former system with its last backup, but not that of the present one', async () => {
  const labels = [await backUp('15', 0), await backUp('18', 5000)];
  await noteSuccessions(system('18'), [UPGRADE], 'id');
  expect((await removeBackup(system('15'), labels[0]!)).segments).toEqual([SEGMENT]);
  expect((await removeBackup(system('18'), labels[1]!)).segments).toEqual([]);
});
