/**
 * PGORBIT_HOME, a volume, a member's folder, a key and the first folder of the PATH are all in
 * folders of PostgreSQL's account, as with /var/lib/postgresql. Whatever that account puts there,
 * root's own files stay as they are, root runs none of its programs, and no command hangs.
 * The other hostile-* files try every command with each plant of support/hostile.ts, and
 * planted-links.pg.test.ts does the same inside data directories.
 *
 * `RELEASE=COMMIT` tries the pgorbit of that commit.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { askMember } from './support/ask.ts';
import { WAIT } from './tours/tour.ts';
import { identify, isAlive } from '../src/system/proc.ts';
import { Scene, whyNot } from './support/hostile-scene.ts';

describe.skipIf(whyNot !== null)(
  `in folders of PostgreSQL's account${whyNot === null ? '' : ` (skipped: ${whyNot})`}`,
  () => {
    describe('a cluster', () => {
      const scene = new Scene();
      beforeAll(() => scene.open());
      afterAll(() => scene.cluster?.destroy());

      test('works, and root runs none of the programs there', async () => {
        const { cluster, hostile, top } = scene;
        await cluster.must('backup', 'verify', '--restore', '--dir', top);
        await cluster.must('add', 'replica');
        await cluster.must('reinit', 'n3');
        await cluster.must('volume', 'grow', 'volume', '--size', '1200MB');
        await cluster.must('volume', 'check');
        await cluster.cli('psql', '-c', 'select');
        expect(await askMember(cluster, 'table visits', 'n3')).toBe('1');
        expect(hostile.harm()).toEqual([]);
      });

      test('goes on with a key of that account, which begins no repository', async () => {
        const { cluster, hostile, top } = scene;
        hostile.own(`${top}/key`);
        await cluster.must('backup', 'verify');
        expect((await cluster.cli('doctor')).stdout).toContain('can read or change the key');
        const other = await cluster.cli(
          'backup',
          '--to',
          `${cluster.folder}/new`,
          '--key-file',
          `${top}/key`,
        );
        expect([other.code, other.stderr]).toEqual([3, expect.stringContaining('chown root')]);
      });

      test('believes no state and no S3 settings that this account has written', async () => {
        const { cluster, hostile } = scene;
        hostile.run(
          `cd "$1" && umask 077 && mkdir -p forged/admin && echo "$3" >forged/admin/cluster.json &&
         echo "endpoint: http://127.0.0.1:$2" >s3.yaml`,
          cluster.home,
          String(cluster.firstPort + 39),
          readFileSync(join(cluster.home, 'test/admin/cluster.json'), 'utf8'),
        );
        for (const args of ['status --cluster forged', 'backup ls --from s3://bucket/x']) {
          const { code, stderr } = await cluster.cli(...args.split(' '));
          expect([code, stderr]).toEqual([
            3,
            expect.stringContaining('another account can change'),
          ]);
        }
        await cluster.must('status');
      });

      test('stops a member whose folder was moved, and waits for no FIFO in a data directory', async () => {
        const { cluster, hostile, top } = scene;
        const server = identify((await cluster.member('n3')).pid!)!;
        const hasCgroup = readFileSync(`/proc/${server.pid}/cgroup`, 'utf8').includes('main-n3');
        await hostile.planting('a link to a folder of root', [`${top}/n3`], () =>
          cluster.must('down'),
        );
        // Nothing else finds that server.
        expect(isAlive(server) && hasCgroup).toBe(false);
        await hostile.planting('a FIFO', [`${top}/n3/data/postgresql.auto.conf`], async () => {
          const starting = cluster.start(['up']);
          await expect
            .poll(async () => JSON.stringify(await cluster.member('n3')), WAIT)
            .toContain('is a FIFO');
          await starting.stop();
          await cluster.must('down');
        });
      });

      test('is destroyed between links', async () => {
        const { cluster, hostile, top } = scene;
        const beside = scene.free.filter((path) => !path.includes('/volume/'));
        await hostile.planting('a link to a folder of root', beside, () =>
          cluster.must('destroy', '--yes'),
        );
        expect(hostile.harm()).toEqual([]);
        expect(
          [`${top}/n3`, `${top}/volume.img`, `${cluster.home}/test`].filter(existsSync),
        ).toEqual([]);
      });
    });
  },
);
