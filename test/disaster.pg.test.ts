/** docs/guide/disaster.md: three machines are lost, and three empty ones continue from S3. */
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { afterAll, describe, expect, test } from 'vitest';
import { upAndJoin } from '../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import type { Machine } from '../chaos/machines/machine.ts';
import { HAS_SEAWEEDFS, SEAWEEDFS, seaweedSettings } from '../src/backup/testing/seaweedfs.ts';
import type { GroupStatus, StatusDocument } from '../src/model/api.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { cleanUpIn } from '../src/system/testing/fixtures.ts';
import { productionExample } from './support/production-example.ts';

const reason = await whyNoLab();
const FORWARDER = `const net = require('net'), [file, host] = process.argv.slice(1);
net.createServer((one) => require('stream').pipeline(one, net.connect(file), one, () => {})).listen(9000, host);`;

async function must<T>(machine: Machine, ...args: string[]): Promise<T> {
  const { code, stdout, stderr } = await machine.cli(...args, '--json');
  expect(code, stderr).toBe(0);
  return JSON.parse(stdout) as T;
}
const groupOn = async (machine: Machine): Promise<GroupStatus> =>
  (await must<StatusDocument>(machine, 'status')).groups[0]!;
const ask = async (machine: Machine, ...args: string[]): Promise<string> =>
  (await must<{ results: { rows: string[][] }[] }>(machine, 'sql', ...args)).results[0]!.rows.join(
    ' ',
  );

async function write(machine: Machine, note: string): Promise<void> {
  await ask(machine, '-c', `insert into t values ('${note}')`);
  const end = parseLsn(await ask(machine, '-c', 'select pg_current_wal_flush_lsn()'));
  await expect
    .poll(async () => parseLsn((await groupOn(machine)).archive?.lsn ?? '0/0') >= end, {
      interval: 2000,
    })
    .toBe(true);
}

describe.skipIf(reason !== null || !HAS_SEAWEEDFS)(
  `a disaster, with ${SEAWEEDFS}${reason === null ? '' : ` (skipped: ${reason})`}`,
  () => {
    const cleanup = cleanUpIn(afterAll);

    test('three empty machines serve the same data, and resume the backups', async () => {
      const lab = await Lab.create({ machines: ['db1', 'db2', 'db3'] });
      cleanup.push(() => lab.destroy());
      const [h1, h2, h3] = lab.machines as [Machine, Machine, Machine];
      const { endpoint, bucket, prefix, accessKeyId, secretAccessKey } = seaweedSettings();
      const socket = join(lab.shared, 's3.socket');
      const relay = createServer((one) =>
        pipeline(one, connect(Number(new URL(endpoint).port), '127.0.0.1'), one, () => {}),
      );
      await once(relay.listen(socket), 'listening');
      cleanup.push(() => relay.close());
      const forwarder = lab.switch.start([
        process.execPath,
        '-e',
        FORWARDER,
        socket,
        lab.switch.address,
      ]);
      cleanup.push(() => forwarder.stop());

      // The safe place.
      const [manifest, key] = [join(lab.shared, 'shop.yaml'), join(lab.shared, 'backup.key')];
      await must(h1, 'backup', 'keygen', key);
      const to = JSON.stringify(`s3://${bucket}/${prefix}`);
      const backup = `backup: { to: ${to}, full: daily 2am, compression: zstd, key_file: ${key} }`;
      await writeFile(manifest, productionExample(backup));
      const s3 = { endpoint: `http://${lab.switch.address}:9000`, accessKeyId, secretAccessKey };
      const prepare = async (machine: Machine): Promise<void> => {
        const script = 'mkdir -p "$PGORBIT_HOME"; umask 077; echo "$0" > "$PGORBIT_HOME/s3.yaml"';
        expect(await machine.run(['sh', '-ec', script, JSON.stringify(s3)])).toMatchObject({
          code: 0,
        });
      };

      for (const machine of lab.machines) await prepare(machine);
      await upAndJoin({ h1, h2, h3 }, manifest);
      await ask(h1, '-c', 'create table t (note text)');
      await expect.poll(async () => (await groupOn(h1)).restorable, { interval: 2000 }).toBe(true);
      await write(h1, 'before');

      await Promise.all(lab.machines.map((machine) => machine.wipe()));
      for (const machine of lab.machines) {
        await machine.boot();
        await prepare(machine);
      }
      await upAndJoin({ h1, h2, h3 }, manifest, ['restore', '--take-over', '--manifest']);

      expect(await groupOn(h3)).toMatchObject({
        commit: 'quorum',
        members: [{ role: 'primary' }, { state: 'streaming' }, { state: 'streaming' }],
        routers: [{ error: null }, { error: null }, { error: null }],
        archive: { state: 'streaming', timeline: 2, gap: null },
      });
      await write(h2, 'after');
      await expect.poll(() => ask(h3, '--member', 'n3', '-c', 'table t')).toBe('before after');
      await expect
        .poll(() => groupOn(h1), { interval: 2000 })
        .toMatchObject({ state: 'healthy', restorable: true });
      const check = "select string_agg(note, ' ') = 'before after' from t";
      await must(h2, 'backup', 'verify', '--restore', '-c', check);
    }, 1_200_000);
  },
);
