import { expect, it } from 'vitest';
import { WalFiles } from './wal-files.ts';

const MB = 1 << 20;
const at = (timeline: number, megabytes: number) => ({ timeline, lsn: BigInt(megabytes * MB) });

/** WAL with segments of 1 MB for a backup that starts at 1.5 MB, and the files that it writes. */
function begin(): { wal: WalFiles; files: () => string[] } {
  const written: { path: string; size: number; data: number; zeros: number; open: boolean }[] = [];
  const file = (path: string, size: number) => {
    expect(written.filter(({ open }) => open)).toEqual([]);
    const one = { path, size, data: 0, zeros: 0, open: true };
    written.push(one);
    return {
      add: (piece: Buffer) => void (one[piece[0] === 0 ? 'zeros' : 'data'] += piece.length),
      end: () => void (one.open = one.data + one.zeros !== size),
    };
  };
  return {
    wal: new WalFiles({ folder: () => {}, file }, MB, at(1, 1.5), async () => {}),
    files: () =>
      written
        .filter(({ path }) => !path.endsWith('.done'))
        .map(({ path, data, open }) => `${path.slice(7)} ${open ? 'open' : data}`),
  };
}

const walOf = (megabytes: number): Buffer => Buffer.alloc(megabytes * MB, 1);

it('pads the last segment that the backup needs, and drops later ones', async () => {
  const { wal, files } = begin();
  wal.add(at(1, 1), walOf(1.25));
  wal.endAt(at(1, 2.25));
  await wal.pad();
  expect(files()).toEqual(['000000010000000000000001 1048576', '000000010000000000000002 262144']);

  const ahead = begin();
  ahead.wal.add(at(1, 1), walOf(5));
  ahead.wal.endAt(at(1, 3));
  ahead.wal.add(at(1, 6), walOf(40));
  await ahead.wal.pad();
  expect(ahead.files()).toHaveLength(2);
  expect(ahead.wal.bytes).toBe(2 * MB);
});

it('holds back at most 32 MB', () => {
  const { wal, files } = begin();
  wal.add(at(1, 1), walOf(40));
  expect(files()).toHaveLength(9);
});

it.each([
  [at(1, 1.625), []],
  [at(2, 1.875), ['00000002.history 5', '000000020000000000000001 1048576']],
])('writes a later timeline only if the backup ends on it (%#)', async (end, later) => {
  const { wal, files } = begin();
  wal.add(at(1, 1), walOf(0.75));
  wal.addHistory(2, '1\t0/0');
  wal.add(at(2, 1), walOf(1.5));
  wal.endAt(end);
  await wal.pad();
  expect(files()).toEqual(['000000010000000000000001 786432', ...later]);
});
