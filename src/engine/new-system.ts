/** Makes a base backup a database system of its own, before its first start. */
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { task } from '../system/account.ts';
import { withFile } from '../system/durable.ts';
import { readdir } from '../system/paths/fs.ts';
import { controlFile, readControlFile, setSystemIdentifier } from './control.ts';

/** xlp_sysid in the header of a segment's first page. No checksum covers it. */
const SEGMENT_OFFSET = 24;

export const renewSystemTask = task('renew-system', async ({ dataDir }: { dataDir: string }) => {
  const former = BigInt((await readControlFile(dataDir)).systemIdentifier);
  // As with initdb, the upper half is the time.
  const next = (BigInt(Math.floor(Date.now() / 1000)) << 32n) | BigInt(randomInt(2 ** 32));
  const wal = join(dataDir, 'pg_wal');
  for (const name of (await readdir(wal)).filter((one) => /^[\dA-F]{24}$/.test(one)))
    await withFile(join(wal, name), 'r+', async (file) => {
      const { buffer } = await file.read(Buffer.alloc(8), 0, 8, SEGMENT_OFFSET);
      if (buffer.readBigUInt64LE() !== former) return;
      buffer.writeBigUInt64LE(next);
      await file.write(buffer, 0, 8, SEGMENT_OFFSET);
      await file.sync();
    });
  await withFile(controlFile(dataDir), 'r+', async (file) => {
    const bytes = await file.readFile();
    setSystemIdentifier(bytes, next);
    await file.write(bytes, 0, bytes.length, 0);
    await file.sync();
  });
});
