import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { makeChecksum } from '../../engine/basebackup/checksum.ts';
import { formatManifest, type Manifest, parseManifest } from '../../engine/basebackup/manifest.ts';
import { openAccount } from '../../system/account.ts';
import { unchangedFile } from '../incremental/header.ts';
import { equalFiles, keepOnly, listFiles, moveInto } from './delta-tasks.ts';
import { restoredFile } from './delta.ts';
import { mostWalKept } from './replay-space.ts';

const PAGES = Buffer.alloc(2 * 8192);

function checksumOf(bytes: Buffer): { algorithm: 'CRC32C'; hex: string } {
  const sum = makeChecksum('CRC32C');
  sum.update(bytes);
  return { algorithm: 'CRC32C', hex: sum.hex() };
}

function manifestOf(contents: Record<string, Buffer>): Manifest {
  const files = Object.entries(contents).map(([path, bytes]) => ({
    path,
    size: bytes.length,
    modifiedMs: 0,
    checksum: checksumOf(bytes),
  }));
  return parseManifest(formatManifest({ systemIdentifier: '1', files, walRanges: [] }));
}

describe('the space of a delta restore', () => {
  it.each([
    ['one checkpoint', [0], 5000],
    ['regular checkpoints', [0, 1000, 2000, 3000, 4000], 2010 + 128],
    ['a long interval', [0, 100, 200, 4000, 4100, 4200], 3910 + 128],
  ])('counts the WAL that a replay keeps of 5000 MB with %s', (_, redos, kept) => {
    const at = (mb: number): bigint => BigInt(mb) << 20n;
    const checkpoints = redos.map((redo) => ({ redo: at(redo), at: at(redo + 10) }));
    expect(mostWalKept(0n, checkpoints, at(5000))).toBe(Number(at(kept)));
  });
});

describe('the files that a delta restore can keep', () => {
  it.each([
    ['base/5/16384.2', true],
    ['global/1262_vm', true],
    ['pg_tblspc/16400/PG_18_202506291/5/16401', true],
    ['global/pg_control', false],
    ['base/5/pg_filenode.map', false],
    ['pg_twophase/000002F1', false],
  ])('%s: %s', (path, isKnown) => {
    expect(restoredFile([manifestOf({ [path]: PAGES })], path) !== null).toBe(isKnown);
  });

  it('include those that no incremental backup has changed, truncated or dropped', () => {
    const names = ['1', '2', '3', '4', '1_vm'];
    const full = manifestOf(Object.fromEntries(names.map((name) => [`base/5/${name}`, PAGES])));
    const same = unchangedFile(PAGES.length);
    const all = Object.fromEntries(names.map((name) => [`base/5/INCREMENTAL.${name}`, same]));
    const changed = { 'base/5/INCREMENTAL.2': PAGES, 'base/5/INCREMENTAL.3': unchangedFile(8192) };
    const { 'base/5/INCREMENTAL.4': _, ...rest } = all;
    const lineage = [full, manifestOf({ ...all, ...changed }), manifestOf(rest)];
    expect(names.filter((name) => restoredFile(lineage, `base/5/${name}`))).toEqual(['1']);
  });
});

describe('the work in the data directory', () => {
  const account = openAccount(null);
  let top: string;
  let data: string;
  const write = (path: string, bytes: Buffer | string = ''): void => {
    mkdirSync(dirname(join(top, path)), { recursive: true });
    writeFileSync(join(top, path), bytes);
  };
  beforeEach(() => {
    top = mkdtempSync(join(tmpdir(), 'pgorbit-delta-'));
    data = join(top, 'data');
  });
  afterEach(() => rmSync(top, { recursive: true }));

  it('believes no checksum of a file with a page from after the backup', async () => {
    const later = Buffer.from(PAGES);
    later.writeUInt32LE(0x101, 8192 + 4);
    const contents = { same: PAGES, later, other: Buffer.from(PAGES).fill(1, 100, 101) };
    for (const [name, bytes] of Object.entries(contents)) write(`data/${name}`, bytes);
    const files = ['same', 'later', 'other', 'missing'].map((path) => ({
      path,
      size: PAGES.length,
      ...checksumOf(path === 'later' ? later : PAGES),
    }));
    const equal = (end: string) => account.run(equalFiles, { data, files, end });
    expect(await equal('0/100')).toEqual([true, false, false, false]);
    expect(await equal('1/0')).toEqual([true, true, false, false]);
  });

  it('replaces all but the kept files, and leaves alone what links lead to', async () => {
    for (const path of ['data/base/5/1', 'data/base/5/2', 'data/base/6/1', 'far/1']) write(path);
    for (const path of ['new/base/5/2', 'new/space/1']) write(path, 'new');
    symlinkSync(join(top, 'far'), join(data, 'space'));
    expect(await account.run(listFiles, { data })).toHaveLength(3);
    await account.run(keepOnly, { data, kept: ['base/5/1'] });
    await account.run(moveInto, { from: join(top, 'new'), data });
    expect(Object.fromEntries(await account.run(listFiles, { data }))).toEqual({
      'base/5/1': 0,
      'base/5/2': 3,
      'space/1': 3,
    });
    expect(readdirSync(join(data, 'base'))).toEqual(['5']);
    expect(readdirSync(join(top, 'far'))).toEqual(['1']);
  });
});
