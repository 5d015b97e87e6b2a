/**
 * If the WAL of the old primary cannot be read from the volume, no member is promoted
 * automatically, because acknowledged commits would be lost. Only a user can accept this loss.
 */
import { readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { sendSignal, withDescendants } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { SCENES, sceneManifest, whyNotHere } from './support/scenes.ts';

const scene = SCENES.btrfs;
const reason = await whyNotHere(scene);

describe.skipIf(reason !== null)(
  `lost WAL: ${scene.what}${reason === null ? '' : ` (skipped: ${reason})`}`,
  () => {
    let cluster: TestCluster;
    const ask = (sql: string, member?: string): Promise<string | null> =>
      askMember(cluster, sql, member);
    const dataOf = (member: string): string => join(cluster.volume, 'test', 'main', member, 'data');

    beforeAll(async () => {
      cluster = await TestCluster.open();
      await cluster.up(sceneManifest(cluster, scene, { hosts: 1 }));
      await ask('create table paid (id int)');
    });
    afterAll(() => cluster?.destroy());

    /**
     * The primary acknowledges a row that no replica has received. Then `damage` runs, and the
     * primary dies.
     */
    async function killWithUnreplicatedRow(
      row: number,
      damage: (dataDir: string) => void,
    ): Promise<string> {
      const { name, pid } = await cluster.primary();
      const senders =
        (await ask("select string_agg(pid::text, ' ') from pg_stat_replication"))
          ?.split(' ')
          .map(Number) ?? [];
      expect(senders).toHaveLength(2);
      for (const sender of senders) sendSignal(sender, 'SIGSTOP');
      await ask(`insert into paid values (${row})`);
      const family = withDescendants([pid!]);
      damage(dataOf(name));
      for (const one of family) sendSignal(one, 'SIGKILL');
      return name;
    }

    async function expectNoPrimary(old: string): Promise<string> {
      await expect
        .poll(async () => (await cluster.group()).reason)
        .toMatch(/is being promoted in term \d+; \d+ tries have failed/);
      const group = await cluster.group();
      expect(group.primary).toBeNull();
      const candidate = group.members.find(({ name }) => name !== old)?.name ?? '';
      const refused = await cluster.cli('promote', candidate, '--force');
      expect(refused).toMatchObject({ code: 1 });
      const told = (await cluster.events())
        .filter(({ kind }) => kind === 'promotion-failed')
        .map(({ message }) => message)
        .join('\n');
      expect(told).toMatch(/can't be read.* --force --accept-loss/);
      return candidate;
    }

    async function acceptLoss(candidate: string): Promise<void> {
      await cluster.must('promote', candidate, '--force', '--accept-loss');
      const status = await cluster.waitHealthy({ members: 3 });
      expect(status.groups[0]).toMatchObject({ primary: candidate });
      expect((await cluster.events()).map(({ kind }) => kind)).toContain('loss-accepted');
      const rows = await ask('select string_agg(id::text, $$ $$ order by id) from paid');
      for (const { name } of status.groups[0]?.members ?? [])
        await expect
          .poll(() =>
            ask('select string_agg(id::text, $$ $$ order by id) from paid', name).catch(String),
          )
          .toBe(rows);
    }

    test('a kill just after a switch to the next segment loses nothing', async () => {
      const old = (await cluster.primary()).name;
      await ask('insert into paid values (1)');
      await ask('select pg_switch_wal()');
      await expect
        .poll(() =>
          ask('select bool_and(replay_lsn = pg_current_wal_lsn())::text from pg_stat_replication'),
        )
        .toBe('true');
      await cluster.kill(old);
      const status = await cluster.waitHealthy({ members: 3 });
      expect(status.groups[0]?.primary).not.toBe(old);
      expect(await ask('select count(*) from paid')).toBe('1');
    });

    test('if the last segment of the old primary is missing, no member is promoted until a user accepts the loss', async () => {
      const current = (await ask('select pg_walfile_name(pg_current_wal_insert_lsn())')) ?? '';
      const old = await killWithUnreplicatedRow(2, (dataDir) => {
        const segments = readdirSync(join(dataDir, 'pg_wal')).filter((name) =>
          /^[0-9A-F]{24}$/.test(name),
        );
        expect(segments).toContain(current);
        for (const segment of segments)
          if (segment >= current) rmSync(join(dataDir, 'pg_wal', segment));
      });
      const candidate = await expectNoPrimary(old);
      await acceptLoss(candidate);
      expect(await ask('select count(*) from paid where id = 2'), 'the loss was accepted').toBe(
        '0',
      );
      expect(await ask('select count(*) from paid where id = 1')).toBe('1');
    });

    test('if the folder of the old primary is missing and reappears, the promotion continues automatically', async () => {
      const aside = join(cluster.volume, 'elsewhere');
      const old = await killWithUnreplicatedRow(3, (dataDir) =>
        renameSync(join(dataDir, '..'), aside),
      );
      await expectNoPrimary(old);
      renameSync(aside, join(dataOf(old), '..'));
      await cluster.waitHealthy({ members: 3 });
      expect(await ask('select count(*) from paid where id = 3')).toBe('1');
    });

    test('if the folder of the old primary is lost forever, the cluster can continue with the data of the replicas', async () => {
      const old = await killWithUnreplicatedRow(4, (dataDir) =>
        rmSync(join(dataDir, '..'), { recursive: true }),
      );
      await acceptLoss(await expectNoPrimary(old));
      expect(await ask("select string_agg(id::text, ' ' order by id) from paid")).toBe('1 3');
    });
  },
);
