import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { TarReader, parseTarHeader } from './tar.ts';
import { header, type Made } from '../testing/tar-header.ts';

function archive(entries: Made[]): Buffer {
  const parts = entries.flatMap((entry) => {
    const content = entry.content ?? Buffer.alloc(0);
    return [header(entry), content, Buffer.alloc((512 - (content.length % 512)) % 512, 0x78)];
  });
  return Buffer.concat([...parts, Buffer.alloc(1024)]);
}

/** Parses `bytes`, split into pieces of the given lengths, which are repeated as needed. */
function read(bytes: Buffer, lengths = [bytes.length || 1]): [string, string, string][] {
  const seen: [string, string, string][] = [];
  let present: { path: string; content: Buffer[] } | null = null;
  const reader = new TarReader({
    entry: ({ kind, path, target }) => {
      expect(present).toBe(null);
      if (kind === 'file') present = { path, content: [] };
      else seen.push([kind, path, target]);
    },
    data: (piece) => present!.content.push(Buffer.from(piece)),
    end: () => {
      seen.push(['file', present!.path, Buffer.concat(present!.content).toString('hex')]);
      present = null;
    },
  });
  for (let at = 0, n = 0; at < bytes.length; n++) {
    const chunk = Buffer.from(bytes.subarray(at, at + lengths[n % lengths.length]!));
    reader.push(chunk);
    at += chunk.length;
    chunk.fill(0xee); // The caller reuses the memory.
  }
  reader.finish();
  return seen;
}

describe('TarReader', () => {
  it('gives the same result however the stream is split into chunks', async () => {
    const file = fc.record({
      name: fc.stringMatching(/^[a-z]{1,20}(\/[0-9]{1,20}){0,3}$/),
      content: fc.uint8Array({ maxLength: 1500 }).map((bytes) => Buffer.from(bytes)),
    });
    await fc.assert(
      fc.property(
        fc.array(file, { maxLength: 5 }),
        fc.array(fc.integer({ min: 1, max: 1300 }), { minLength: 1, maxLength: 5 }),
        (files, lengths) => {
          expect(read(archive(files), lengths)).toEqual(
            files.map(({ name, content }) => ['file', name, content.toString('hex')]),
          );
        },
      ),
    );
  });

  it('parses folders, links, empty files, and names with a leading ./ or a trailing /', () => {
    const bytes = archive([
      { name: './pg_wal/archive_status/', type: '5' },
      { name: 'pg_tblspc/16400/', type: '2', target: '/srv/fast' },
      { name: 'empty' },
    ]);
    expect(read(bytes)).toEqual([
      ['folder', 'pg_wal/archive_status', ''],
      ['link', 'pg_tblspc/16400', '/srv/fast'],
      ['file', 'empty', ''],
    ]);
  });

  it.each(['/etc/passwd', '../up', 'base/../../up', 'a//b', './', '..', 'base/.'])(
    'refuses the path %s',
    (name) => {
      expect(() => read(archive([{ name }]))).toThrow(/contains a file outside its folder/);
    },
  );

  it('refuses an archive that is truncated in a header, a file, the padding or the end marker', () => {
    const whole = archive([{ name: 'a', content: Buffer.from('hello') }]);
    for (const length of [100, 512, 514, 517, 1000, 1024, 1536])
      expect(() => read(whole.subarray(0, length)), `${length}`).toThrow('it is incomplete');
    expect(() => read(Buffer.alloc(0))).toThrow('it is incomplete');
    expect(read(whole)).toHaveLength(1);
  });

  it('refuses a damaged header, and data after the end', () => {
    const whole = archive([{ name: 'a' }]);
    const damaged = Buffer.from(whole);
    damaged[0]! ^= 1;
    expect(() => read(damaged)).toThrow('the checksum of a header is wrong');
    expect(() => read(Buffer.concat([whole, whole]))).toThrow('there are data after its end');
    expect(() => read(Buffer.concat([Buffer.alloc(511), Buffer.from('x'), whole]))).toThrow(
      'a header is invalid',
    );
  });

  it('refuses entries that PostgreSQL never sends', () => {
    expect(() => read(archive([{ name: 'tty', type: '3' }]))).toThrow(
      'has a type that PostgreSQL does not send',
    );
    expect(() => read(archive([{ name: 'd', type: '5', size: '00000000001 ' }]))).toThrow(
      'is not a file but has a size',
    );
  });
});

it('parses large sizes, which are in base 256', () => {
  const size = Buffer.alloc(12);
  size[0] = 0x80;
  size.writeBigUInt64BE(20n * 2n ** 30n, 4);
  expect(parseTarHeader(header({ name: 'base/1/2', size })).size).toBe(20 * 2 ** 30);
});
