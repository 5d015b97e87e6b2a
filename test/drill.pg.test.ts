/**
 * Drills (trial promotions of a temporary copy of a standby) on volumes with and without clones,
 * and the cleanup after the standby's agent was killed. The main site does not depend on that agent.
 */
import { chown, mkdir, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { isPortFree } from '../src/common/checks/ports.ts';
import type { StatusDocument } from '../src/model/api.ts';
import { postgresOsUser } from '../src/system/os-user.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { targetsOf } from './support/connect.ts';
import { whyNoImages } from './support/volume.ts';

const WAIT = { timeout: 60_000, interval: 200 };

const noImages = await whyNoImages();
/** Each of these names a driver, a volume with it, and the standby on that volume. */
const DRIVERS = noImages === null ? ['btrfs', 'reflink'] : [];

const manifest = ({ folder, firstPort }: TestCluster): string => `
cluster: drill
engine: { kind: postgres, version: 15 }
hosts: { h1: 127.0.0.1, h2: 127.0.0.2 }
${DRIVERS.length === 0 ? '' : 'volumes:'}
${DRIVERS.map((name) => `  ${name}: { path: ${JSON.stringify(join(folder, name))}, driver: ${name}, size: 700MB }`).join('\n')}
groups:
  main:
    storage: local
    settings: { shared_buffers: 32MB }
    router: true
    archive: { to: ${JSON.stringify(join(folder, 'archive'))} }
    members:
      n1: { host: h1, role: primary, port: ${firstPort} }
      s1: { host: h2, role: standby, port: ${firstPort + 1} }
${DRIVERS.map((name, i) => `      ${name}: { host: h2, role: standby, port: ${firstPort + 2 + i}, volume: ${name} }`).join('\n')}
`;

describe('a drill', () => {
  let cluster: TestCluster;
  afterAll(() => cluster?.destroy());

  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(manifest(cluster));
    const location = join(cluster.folder, 'work', 'fast');
    await mkdir(location);
    const user = await postgresOsUser();
    if (user !== null) await chown(location, user.uid, user.gid);
    await askMember(cluster, `create tablespace fast location '${location}'`);
    await askMember(
      cluster,
      'create table t (a int) tablespace fast; insert into t values (1), (2)',
    );
  });

  async function caughtUp(standby: string): Promise<void> {
    await expect
      .poll(() => askMember(cluster, 'select count(*) from t', standby).catch(String), WAIT)
      .toBe('2');
  }

  test.skipIf(noImages !== null).each([
    ['btrfs', 'snapshot'],
    ['reflink', 'clone'],
  ] as const)('of a standby on %s uses a %s (needs root and disk images)', async (driver, how) => {
    await caughtUp(driver);
    expect(await cluster.must('drill', driver, '-c', 'select count(*) = 2 from t')).toMatchObject({
      passed: true,
      how,
      point: { timeline: 2 },
    });
    expect(await readdir(join(cluster.folder, driver, 'drill', 'main'))).toEqual([driver]);
  });

  test('is cleaned up after its agent was killed and restarted, and the next drill passes', async () => {
    await caughtUp('s1');
    const home = join(cluster.home, 'drill', 'h2', 'members', 'main', 's1');
    const drill = cluster.start(['drill', 's1', '-c', 'select pg_sleep(60)']);
    // Wait until the copy has been promoted, after which the drill runs its check.
    await expect
      .poll(
        () =>
          readdir(join(home, 'storage.drill', 'data')).then(
            (names) => names.includes('postmaster.pid') && !names.includes('standby.signal'),
            () => false,
          ),
        WAIT,
      )
      .toBe(true);
    await cluster.killAgent('h2');
    expect((await drill.ended).code).not.toBe(0);
    await cluster.must('up');
    await expect
      .poll(() => readdir(home).then((names) => names.includes('storage.drill')), WAIT)
      .toBe(false);
    // The checks can read and write all data of the copy, but do not run as a superuser.
    const checks = [
      'insert into t values (3); select count(*) = 3 from t',
      'select not rolsuper from pg_roles where rolname = current_user',
    ];
    expect(
      await cluster.must('drill', 's1', ...checks.flatMap((check) => ['-c', check])),
    ).toMatchObject({ passed: true });
  });

  test("leaves votes, routers and archiving to the main site, unless a standby's host is the third", async () => {
    const duties = async () => {
      const { agents, groups } = await cluster.must<StatusDocument>('status');
      return {
        votes: agents.flatMap(({ host, voter }) => (voter ? host : [])).sort(),
        routers: groups[0]!.routers.map(({ host }) => host),
        archiver: groups[0]!.archive?.host,
      };
    };
    const alone = { votes: ['h1'], routers: ['h1'], archiver: 'h1' };
    expect(await duties()).toEqual(alone);
    await cluster.up(manifest(cluster).replace('h2: 127.0.0.2', '$&, h3: 127.0.0.3'));
    expect(await duties()).toEqual({ ...alone, votes: ['h1', 'h2', 'h3'], routers: ['h1', 'h3'] });
    const port = String(cluster.firstPort + 4);
    await cluster.must('add', 'standby', '--name', 's2', '--host', 'h3', '--port', port);
    expect(await duties()).toEqual(alone);
    const { port: routerPort } = targetsOf(await cluster.uri('--endpoint', 'rw'))[0]!;
    await expect.poll(() => isPortFree('127.0.0.3', routerPort), WAIT).toBe(true);
    expect(await isPortFree('127.0.0.1', routerPort)).toBe(false);
  });
});
