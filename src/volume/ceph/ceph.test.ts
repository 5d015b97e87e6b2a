import { describe, expect, it } from 'vitest';
import { identityIn } from './client.ts';
import { osdMapOf } from './image.ts';
import { keyIn } from './key.ts';
import { explainCeph, Missing } from './programs.ts';
import { Register } from './register.ts';
import { sharedSnapshot } from './snapshots.ts';

describe("a client's identity", () => {
  const request = (address: string, epoch: number): string =>
    `2027-01-05T12:00:00.000+0000 7f75 1 -- ${address} --> [v2:10.0.0.9:6800/7,v1:10.0.0.9:6801/7] -- osd_op(unknown.0.0:3 1.4 1:2f:::rbd_header.10:head [watch] snapc 0=[] ondisk+write e${epoch}) v8 -- 0x55 con 0x56\n`;

  it.each(['10.0.0.1:0/77', '[fd00::1]:0/77'])('is that of its last request: %s', (address) => {
    expect(identityIn(request('10.0.0.1:0/5', 3) + request(address, 12))).toEqual({
      address,
      epoch: 12,
    });
  });

  it('is also found in the log of Ceph 19, which omits the version of a message', () => {
    expect(identityIn(request('10.0.0.1:0/5', 3).replace(' v8 ', ' '))).toMatchObject({ epoch: 3 });
  });

  it('is unknown without a request to an OSD', () => {
    expect(
      identityIn('1 -- 10.0.0.1:0/5 --> v2:10.0.0.9:3300/0 -- mon_subscribe({}) v3 '),
    ).toBeNull();
  });
});

describe("a failure of Ceph's programs", () => {
  const explain = (stderr: string) =>
    explainCeph({ pool: 'p', conf: '/c', user: 'u' }, 'rbd ls', stderr);
  const KEY = 'AQBnotARealKeyAAAAAAAAAAAAAAAAAAAAAAAA==';

  it.each([
    ['monclient(hunting): handle_auth_bad_method server allowed_methods [2]', 'permission'],
    ['rbd: error opening pool: (2) No such file or directory', 'volume-failed'],
    ['authenticate timed out after 300', 'host-unreachable'],
    ['error: (122) Disk quota exceeded', 'volume-full'],
  ])('has a code: %s', (stderr, code) => {
    expect(explain(stderr)).toMatchObject({ code });
    expect(explain(stderr)).not.toBeInstanceOf(Missing);
  });

  it('says that a key is of a newer type, and does not repeat it', () => {
    const key = KEY.replace('AQ', 'Ag');
    const { message, hint } = explain(`error parsing file: type=key val=${key}: Malformed input`);
    expect(message).toContain('too old for the key');
    expect(`${message} ${hint} ${explain(`something new: ${key}`).message}`).not.toContain(key);
  });

  it('tells a missing image from a missing configuration, whatever its name', () => {
    const missing = '(2) No such file or directory';
    expect(explain(`rbd: error opening image config.main: ${missing}`)).toBeInstanceOf(Missing);
    expect(explain(`can't open /c: ${missing}`)).not.toBeInstanceOf(Missing);
  });

  it.each([`auth: error parsing file: type=key val=${KEY}`, `something new: ${KEY}`])(
    'never repeats a key: %s',
    (stderr) => expect(`${explain(stderr).message} ${explain(stderr).hint}`).not.toContain(KEY),
  );
});

it('an OSD map is read although Ceph 18.2.4 has written numbers that JSON lacks', () => {
  const dump =
    '{"epoch":7,"blocklist":{},"pools":[{"pool_name":"p","flags_names":"full","min_size":2,"score_acting":inf,"score_stable":-nan}]}';
  expect(osdMapOf(dump, 'p', 0)).toMatchObject({ epoch: 7, isFull: true, minSize: 2 });
});

it("a keyring gives the user's own key, whatever else it has", () => {
  const keyring =
    '[client.u]\n\tcaps mon = "profile rbd"\n\tkey = AQu/+==\n[client.u2]\n\tkey = AQ2==\n';
  expect(['u', 'u2', 'u3'].map((user) => keyIn(keyring, user))).toEqual([
    'AQu/+==',
    'AQ2==',
    undefined,
  ]);
});

describe('a register', () => {
  const of = (...entries: string[]): Register => new Register('p/i', entries);

  it('belongs to the owner of the highest generation, and of two such to one only', () => {
    expect(of('owner 9 a', 'owner 10 b').requireOwner('b')).toBe(10);
    expect(() => of('owner 9 a', 'owner 10 b').requireOwner('a')).toThrow('has taken the image');
    expect(of('owner 2 a', 'owner 2 b').owner).toEqual(of('owner 2 b', 'owner 2 a').owner);
  });

  it('belongs to nobody once it is being destroyed', () => {
    expect(() => of('owner 1 a', 'destroying a').requireOwner('a')).toThrow('nothing marks');
  });

  it.each([
    ['the newest that fits', 'pgorbit-1-2-300-aa', true],
    ['one of an earlier term', 'pgorbit-1-1-300-aa', false],
    ['one of an earlier owner', 'pgorbit-0-2-300-aa', false],
    ['one whose WAL is gone', 'pgorbit-1-2-10-aa', false],
    ["the replica's former one", 'pgorbit-1-2-300-ff', false],
  ])('offers a new replica a snapshot, or not: %s', (_, name, isOffered) => {
    const older = 'pgorbit-1-2-200-bb';
    const entries = [name, older].flatMap((one) => [`snapshot ${one}`, `sound ${one}`]);
    const register = of('owner 1 a', 'snapshot pgorbit-1-2-400-cc', ...entries);
    const wal = { from: 0x100n, to: 0x500n };
    expect(sharedSnapshot(register, { clusterId: 'a', term: 2 }, wal, 'pgorbit-1-2-300-ff')).toBe(
      isOffered ? name : older,
    );
  });
});

it('reads a register with or without its format, but none of a later one', () => {
  const read = (...entries: string[]) => new Register('p/i', ['owner 1 id', ...entries]).owner;
  expect([read(), read('format 1')]).toMatchObject([{ clusterId: 'id' }, { clusterId: 'id' }]);
  expect(() => read('format 1', 'format 2')).toThrow('it has version 2');
});
