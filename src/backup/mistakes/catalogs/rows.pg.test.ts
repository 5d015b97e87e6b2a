import { afterAll, expect, test } from 'vitest';
import { cleanUpIn } from '../../../system/testing/fixtures.ts';
import { TestPostgres } from '../../../wal/testing/postgres.ts';
import { nameOf } from './rows.ts';

const cleanup = cleanUpIn(afterAll);

test('names in all encodings of one byte are read as PostgreSQL converts them', async () => {
  const client = await (await TestPostgres.small(18, cleanup)).connect();
  cleanup.push(() => client.end());
  await client.query(`create function decoded(byte int, encoding int) returns bytea language plpgsql as $$
    begin return convert(set_byte('x', 0, byte), pg_encoding_to_char(encoding), 'UTF8');
    exception when untranslatable_character then return null; end $$`);
  const { rows } = await client.query<{ encoding: number; byte: number; utf8: Buffer }>(
    `select * from generate_series(8, 34) encoding, generate_series(1, 255) byte,
      decoded(byte, encoding) utf8 where utf8 is not null`,
  );
  expect(rows.length).toBeGreaterThan(6000);
  const wrong = rows.filter(
    ({ encoding, byte, utf8 }) => nameOf(Buffer.of(1, 0, 0, 0, byte, 0), encoding) !== `${utf8}`,
  );
  expect(wrong.map(({ encoding, byte }) => `${encoding}:${byte}`).join(' ')).toBe('');
});
