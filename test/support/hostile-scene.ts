/** A cluster in folders of PostgreSQL's account, for the tests that hostile-account describes. */
/* eslint-disable vitest/expect-expect -- expectNoHarm() asserts */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { memberDir } from '../../src/system/home.ts';
import { postgresOsUser } from '../../src/system/os-user.ts';
import { askMember } from './ask.ts';
import { TestCluster } from './cluster.ts';
import { everyCommandLine } from './every-command.ts';
import { Hostile, type Plant } from './hostile.ts';
import { buildRelease, install } from './releases.ts';
import { whyNoImages } from './volume.ts';
import { WAIT } from '../tours/tour.ts';

export const whyNot = await whyNoImages();

const lines = (...texts: string[]): string[][] => texts.map((text) => text.split(' '));
const ENDING = lines('down', 'up manifest.yaml', 'destroy --yes');

export class Scene {
  cluster!: TestCluster;
  hostile!: Hostile;
  /** Like /var/lib/postgresql. */
  top!: string;

  async open(): Promise<void> {
    const cluster = (this.cluster = await TestCluster.open({
      env: { PGORBIT_CLUSTER: 'test' },
      // Hardened machines have this umask, with which earlier releases start no cluster.
      runAs: process.env['RELEASE'] ? [] : ['/bin/sh', '-c', 'umask 077 && exec "$@"', 'sh'],
    }));
    if (process.env['RELEASE']) await install(cluster, await buildRelease(process.env['RELEASE']));
    this.hostile = new Hostile(cluster.folder, (await postgresOsUser())!);
    cluster.environment['PATH'] = `${this.hostile.bin}:${process.env['PATH']}`;
    const top = (this.top = this.hostile.own(join(cluster.folder, 'work')));
    this.hostile.own(cluster.home);
    await cluster.must('backup', 'keygen', `${top}/key`);
    const port = (above: number): number => cluster.firstPort + above;
    await cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${port(0)} } }
volumes: { shared: { path: ${top}/volume, size: 1GB, driver: btrfs } }
groups:
  main:
    storage: shared
    volume: shared
    router: true
    backup: { to: ${cluster.folder}/backups, key_file: ${top}/key, full: "0 0 29 2 *" }
    members:
      n1: { role: primary, port: ${port(20)} }
      n2: { role: replica, port: ${port(21)} }
      n3: { role: standby, path: ${top}/n3, port: ${port(22)} }
`);
    this.hostile.own(`${top}/volume`);
    await askMember(cluster, 'create table visits as select 1');
    await vi.waitUntil(async () => {
      const { backups } = await cluster.group();
      return backups?.last != null && backups.running === null;
    }, WAIT);
  }

  /** Names that pgorbit uses only now and then. */
  get free(): string[] {
    return [
      ...[
        '.n3.pgorbit-gone',
        '.n3.pgorbit-new',
        'n3.drill',
        'n3.aside-1',
        'volume/.pgorbit-ballast',
      ].map((name) => join(this.top, name)),
      ...['image', 'image.img', 'image.img.json', 'backup.key', 'other-archive'].map((name) =>
        join(this.top, name),
      ),
      ...['.test-restore', '.undo', 's3.yaml', 'builds', 'postgres-18'].map((name) =>
        join(this.cluster.home, name),
      ),
    ];
  }

  /** The names of the running cluster, but for its state. */
  get data(): string[] {
    const sockets = join(memberDir(this.cluster.home, 'test', 'h1', 'main', 'n3'), 'socket');
    return [
      ...['n3', 'key', 'manifest.yaml', 'volume.img', 'volume.img.json', 'volume/test'].map(
        (name) => join(this.top, name),
      ),
      join(this.cluster.home, 'engines'),
      join(sockets, `.s.PGSQL.${this.cluster.firstPort + 22}`),
    ];
  }
}

/** Whether the commands work or refuse, each has to end by itself. */
async function expectNoHarm(
  { cluster, hostile }: Scene,
  plant: Plant,
  paths: string[],
  commands: string[][],
): Promise<void> {
  await hostile.planting(plant, paths, async () => {
    for (const args of commands) {
      const limited = args.toSpliced(args[0] === 'psql' ? 1 : args.length, 0, '--timeout', '3s');
      const { signal, stderr } = await cluster.start(limited, { timeoutMs: 120_000 }).ended;
      expect(signal, `pgorbit ${args.join(' ')} hangs: ${stderr}`).toBe(null);
      expect(stderr).not.toMatch(/nobody but root may read this|unknown option/);
    }
  });
  expect(hostile.harm()).toEqual([]);
}

export function describePlant(plant: Plant): void {
  const skipped = whyNot === null ? '' : ` (skipped: ${whyNot})`;
  describe.skipIf(whyNot !== null)(`no command is misled by ${plant}${skipped}`, () => {
    const scene = new Scene();
    beforeAll(() => scene.open());
    afterAll(() => scene.cluster?.destroy());

    test('at names that are free', () =>
      expectNoHarm(
        scene,
        plant,
        scene.free,
        lines(
          'drill n3',
          'reinit n3',
          'backup verify --restore',
          'volume create image --size 128MB',
          `backup ls --from s3://bucket/x --s3-endpoint http://127.0.0.1:${scene.cluster.firstPort + 39}`,
        ),
      ));

    test("in place of the cluster's state", () =>
      expectNoHarm(
        scene,
        plant,
        [join(scene.cluster.home, 'test')],
        [...lines('status', 'logs n1', 'agent --background'), ...ENDING],
      ));

    test('in place of everything else', async () => {
      const all = await everyCommandLine(scene.top);
      // Every command meets the link to a folder. Those to files are for commands that write files.
      const chosen = all.filter(
        ([name]) => !plant.includes(' file') || /volume|backup/.test(name!),
      );
      await expectNoHarm(scene, plant, [...scene.free, ...scene.data], [...chosen, ...ENDING]);
    });
  });
}
