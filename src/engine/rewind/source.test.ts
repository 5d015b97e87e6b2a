import { describe, expect, it } from 'vitest';
import { formatLsn } from '../../system/lsn.ts';
import { RewindSource } from './source.ts';

const answering = (rows: object[] | Error): RewindSource =>
  new RewindSource(async () => {
    if (rows instanceof Error) throw rows;
    return rows as Record<string, unknown>[];
  }, 'n2');

describe('RewindSource', () => {
  it.each([
    ['0/2000028', '0/2000000'],
    ['0/2002018', '0/2002000'],
    ['0/2002028', '0/2002028'],
    ['0/2002000', '0/2002000'],
    ['0/2000130', '0/2000130'],
  ])(
    'converts the insert position %s to the end of WAL %s, excluding a trailing page header',
    async (inserts, end) => {
      expect(formatLsn(await answering([{ lsn: inserts }]).insertEnd(1 << 24))).toBe(end);
    },
  );

  it('repeats the bytes that were sent once, and tells an empty file from a missing one', async () => {
    const again = { repeats: true, chunk: null };
    const sent = (chunk: string | null): object => ({ repeats: null, chunk });
    const read = await answering([sent('YQ=='), again, again, sent(null), sent(''), again]).read(
      [],
    );
    expect(read.map((bytes) => bytes?.toString())).toEqual(['a', 'a', 'a', undefined, '', '']);
  });

  it('names the source if it cannot be read', async () => {
    await expect(answering(new Error('too many clients')).flushEnd()).rejects.toMatchObject({
      code: 'postgres-failed',
      message: 'could not read from n2: too many clients',
    });
  });
});
