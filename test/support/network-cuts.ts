/** Machines with a network volume, which lose power while the data of a group are switched. */
import { existsSync, readdirSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, vi } from 'vitest';
import { upAndJoin } from '../../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../../chaos/machines/lab.ts';
import { fullBuild, needingBuilds } from '../../src/engine/testing/full-builds.ts';
import type { GroupStatus, MemberStatus, StatusDocument } from '../../src/model/api.ts';
import { whyNoNetworkVolumes } from '../../src/volume/testing/network.ts';
import { isSound } from './cluster.ts';
import { NEW_BIN } from './major-upgrade.ts';

const HOSTS = ['rw', 'ro', 'storage'];
const VOLUME = '/srv/volume';
const PATIENT = { timeout: 240_000, interval: 500 };
/** A command takes a second of the processor from what the poll waits for. */
const BY_COMMAND = { ...PATIENT, interval: 3_000 };

const builds = needingBuilds('a switch of the data on a network volume', 15, 18);
const reason = (await whyNoLab()) ?? (await whyNoNetworkVolumes());

let lab: Lab;

export const run = (command: string[]) => lab.machine('rw').run(command);

export async function must<T>(...args: string[]): Promise<T> {
  const { code, stdout, stderr } = await lab.machine('rw').cli(...args, '--json');
  if (code !== 0) throw new Error(`${args.join(' ')} ended with ${code}: ${stderr}${stdout}`);
  return JSON.parse(stdout) as T;
}

export const group = async (): Promise<GroupStatus> =>
  (await must<StatusDocument>('status')).groups[0]!;
export const uri = async (...args: string[]) => (await must<{ uri: string }>('uri', ...args)).uri;

const memberUris: Record<string, string> = {};

async function psql(sql: string, member?: string): Promise<string> {
  const to =
    member === undefined ? await uri() : (memberUris[member] ??= await uri('--member', member));
  const ended = await run([join(NEW_BIN, 'psql'), '-XAtq', '-c', sql, to]);
  if (ended.code !== 0) throw new Error(ended.stderr);
  return ended.stdout.trim();
}

const images = (pattern: RegExp): string[] =>
  readdirSync(lab.machine('storage').path(`${VOLUME}/shop/main`)).filter((one) =>
    pattern.test(one),
  );

function runs({ host, name }: MemberStatus): boolean {
  const top = lab.machine(host).path('/run/pgorbit/images');
  return existsSync(`${top}/${readdirSync(top)[0]}/main_${name}/mount/member/data/postmaster.pid`);
}

const MOMENTS = {
  'the stop': (primary: MemberStatus) => !runs(primary),
  'the first rename': () => images(/before-restore/).length > 0,
  'the second rename': () =>
    images(/before-restore/).length > 0 && images(/restoring-\w+$/).length === 0,
};

/** Cuts the power at that moment of the command, and waits until the group is healthy again. */
export async function cut(
  command: string[],
  moment: keyof typeof MOMENTS,
  victim: string,
): Promise<void> {
  const primary = (await group()).members.find(({ role }) => role === 'primary')!;
  const machine = lab.machine(victim === 'storage' ? victim : primary.host);
  const running = lab.machine('rw').start(['pgorbit', ...command]);
  let said: string | undefined;
  void running.ended.then(({ stderr }) => (said = stderr));
  const hasCome = () => MOMENTS[moment](primary) || said;
  expect(await vi.waitUntil(hasCome, { ...PATIENT, interval: 2 })).toBe(true);
  await machine.powerCut();
  await running.stop('SIGKILL');
  await machine.boot();
  await machine.cli('agent', '--background');
  await expect
    .poll(async () => {
      const now = await group();
      const { reason: why, restore } = now;
      // The report of a machine outlasts it for a moment.
      return restore === undefined && isSound(now) ? psql('select true') : why;
    }, BY_COMMAND)
    .toBe('t');
}

export async function expectRows(rows: number): Promise<void> {
  for (const member of ['n1', 'n2'])
    await expect
      .poll(() => psql('select count(*) from ledger', member), PATIENT)
      .toBe(String(rows));
  await expect.poll(() => images(/restoring/), PATIENT).toEqual([]);
}

/** Deletes the kept data, and commits a row. @returns the number of rows */
export async function begin(): Promise<number> {
  await must('restore', '--discard', '--yes');
  await expect.poll(() => images(/aside/), PATIENT).toEqual([]);
  return Number(await psql('insert into ledger default values; select count(*) from ledger'));
}

/** Declares a suite whose tests share the machines. */
export function describeCuts(tests: () => void): void {
  describe.skipIf(builds.skip || reason !== null)(
    `${builds.name}${reason ? ` (skipped: ${reason})` : ''}`,
    { timeout: 900_000 },
    () => {
      beforeAll(async () => {
        lab = await Lab.create({ machines: HOSTS, diskSize: '4G', visible: [dirname(NEW_BIN)] });
        const manifest = join(lab.shared, 'shop.yaml');
        await writeFile(
          manifest,
          `cluster: shop
engine: { kind: postgres, version: 15, bin: ${fullBuild(15)} }
hosts: { ${HOSTS.map((name) => `${name}: ${lab.machine(name).address}`).join(', ')} }
volumes:
  main: { host: storage, path: ${VOLUME}, size: 3GB }
groups:
  main:
    volume: main
    commit: async
    archive: { to: ${join(lab.shared, 'backups')} }
    settings: { shared_buffers: 16MB }
    members: { n1: { host: rw, role: primary }, n2: { host: ro } }
`,
        );
        await upAndJoin(
          Object.fromEntries(HOSTS.map((name) => [name, lab.machine(name)])),
          manifest,
        );
        await psql('create extension amcheck; create table ledger (id serial primary key)');
        await must('backup');
        await psql("select pg_create_restore_point('empty'); select pg_switch_wal()");
      }, 600_000);
      afterAll(() => lab?.destroy());

      tests();
    },
  );
}
