import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chmodSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { afterAll, describe, expect, it } from 'vitest';
import { errorOf, temporaryFolder } from '../../system/testing/fixtures.ts';
import { lacking } from '../testing/programs.ts';
import { Age } from './age.ts';
import { createKey, parseKey, readKey } from './key.ts';

const dir = temporaryFolder(afterAll);
const SIZES = [0, 1, 65_535, 65_536, 65_537, 131_072, 200_000];
const plainOf = (size: number) => Buffer.alloc(size, 'pgorbit');
const age = new Age(Buffer.alloc(32, 7));

describe('Age', () => {
  it.each(SIZES)('decrypts %i bytes that it has encrypted', (size) => {
    expect(age.decrypt('a', age.encrypt('a', plainOf(size)))?.equals(plainOf(size))).toBe(true);
  });

  it('notices every flipped bit and every truncation of a small value', () => {
    const sealed = age.encrypt('a', plainOf(20));
    for (let at = 0; at < sealed.length; at++) {
      expect(age.decrypt('a', Buffer.from(sealed.subarray(0, at)))).toBeNull();
      for (let bit = 0; bit < 8; bit++) {
        const changed = Buffer.from(sealed);
        changed[at]! ^= 1 << bit;
        expect(age.decrypt('a', changed), `byte ${at}, bit ${bit}`).toBeNull();
      }
    }
  });

  it('notices changes of a value with several chunks', async () => {
    const step = 65_536 + 16;
    const sealed = age.encrypt('a', plainOf(3 * 65_536));
    const start = sealed.length - 3 * step;
    const chunk = (i: number) => sealed.subarray(start + i * step, start + (i + 1) * step);
    for (const order of [[], [0], [0, 1], [1, 0, 2], [0, 2], [0, 1, 2, 2]])
      expect(
        age.decrypt('a', Buffer.concat([sealed.subarray(0, start), ...order.map(chunk)])),
      ).toBeNull();
    await fc.assert(
      fc.property(fc.nat(sealed.length - 1), fc.integer({ min: 1, max: 255 }), (at, bits) => {
        const changed = Buffer.from(sealed);
        changed[at]! ^= bits;
        expect(age.decrypt('a', changed)).toBeNull();
      }),
    );
  });

  it('refuses another name and another key', () => {
    expect(age.decrypt('b', age.encrypt('a', plainOf(5)))).toBeNull();
    expect(new Age(Buffer.alloc(32, 8)).decrypt('a', age.encrypt('a', plainOf(5)))).toBeNull();
  });

  it('writes what the program age reads, and refuses what that writes', async ({ skip }) => {
    const why = lacking('age');
    if (why !== null) skip(why);
    const own = await createKey(join(dir, 'own.key'));
    execFileSync('age-keygen', ['-o', join(dir, 'theirs.key')], { stdio: 'ignore' });
    for (const { file, secret } of [own, await readKey(join(dir, 'theirs.key'))]) {
      for (const size of SIZES) {
        const plain = randomBytes(size);
        const input = new Age(secret).encrypt('a', plain);
        expect(execFileSync('age', ['-d', '-i', file], { input }).equals(plain)).toBe(true);
      }
      const forged = execFileSync('age', ['-e', '-i', file], { input: 'forged' });
      expect(new Age(secret).decrypt('a', forged)).toBeNull();
    }
  });
});

describe('a key file', () => {
  it('is private, and is never replaced', async () => {
    const { file, secret } = await createKey(join(dir, 'new.key'));
    expect(statSync(file).mode & 0o777).toBe(0o600);
    expect(await errorOf(createKey(file))).toMatchObject({ code: 'unsafe' });
    expect(Buffer.from((await readKey(file)).secret)).toEqual(secret);
    chmodSync(file, 0o644);
    expect(await errorOf(readKey(file))).toMatchObject({ code: 'permission' });
  });

  it('may have been saved by any editor, but not mistyped', async () => {
    const { file, secret } = await createKey(join(dir, 'edited.key'));
    const text = readFileSync(file, 'utf8');
    for (const same of [`\uFEFF${text}`, text.replaceAll('\n', ' \r\n'), text.trim()])
      expect(Buffer.from(parseKey(same)!)).toEqual(secret);
    for (const other of ['', text + text, text.replace(/.\n$/, ''), 'a passphrase'])
      expect(parseKey(other)).toBeNull();
  });

  it('gets a clear error if it is missing or holds something else', async () => {
    writeFileSync(join(dir, 'phrase'), 'open sesame', { mode: 0o600 });
    for (const name of ['phrase', 'missing', '.']) {
      const error = await errorOf(readKey(join(dir, name)));
      expect(error).toMatchObject({ code: 'backup-key' });
      expect(JSON.stringify(error)).not.toContain('sesame');
    }
  });
});
