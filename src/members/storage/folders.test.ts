import { existsSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeEach, describe, expect, it, test } from 'vitest';
import { openAccount } from '../../system/account.ts';
import { PgorbitError } from '../../system/errors.ts';
import { identify } from '../../system/proc.ts';
import { acquireLock, lockOwner, releaseLock } from '../../volume/lock.ts';
import type { Volume } from '../../volume/volume.ts';
import { MACHINE } from '../machine.ts';
import type { Place } from '../../common/place.ts';
import type { MemberEnvironment, Orders } from '../orders.ts';
import { Member } from '../postgres/member.ts';
import { openStorage } from './open.ts';
import { rewindMember } from '../postgres/steps/rewind.ts';
import { temporaryFolder, errorWith } from '../../system/testing/fixtures.ts';
import { createData, placeOn } from '../testing/build.ts';

let root: string;
beforeEach(() => {
  root = temporaryFolder();
});

const environment = {
  account: openAccount(null),
  machine: MACHINE,
  volume: {
    removeMember: (dir: string) => rm(dir, { recursive: true, force: true }),
    moveMember: rename,
  } as unknown as Volume,
};
const open = (place: Place) => openStorage(place, environment, () => ({}) as Orders);

/** Creates complete data for n1 on the shared volume, and returns n1's paths on `host`. */
const placed = (host: string): Promise<Place> => createData(placeOn(root, 'n1', host));

describe('remove', () => {
  it('keeps a folder that a member of the same name on another host has locked', async () => {
    const place = await placed('h1');
    const other = await lockOwner('h2', identify(process.pid)!, 2);
    await acquireLock(place.dir, other);
    await expect(open(place).remove()).rejects.toEqual(errorWith('locked', 'host h2'));
    expect(existsSync(place.dataDir)).toBe(true);
    await releaseLock(place.dir, other);
    await open(place).remove();
    expect(existsSync(place.dir)).toBe(false);
  });

  it("ignores this host's own lock, and that of a dead process", async () => {
    const place = await placed('h1');
    await acquireLock(place.dir, await lockOwner('h1', identify(process.pid)!, 2));
    await open(place).remove();
    expect(existsSync(place.dir)).toBe(false);
    await placed('h1');
    const me = identify(process.pid)!;
    await acquireLock(place.dir, await lockOwner('h2', { ...me, startTime: '1' }, 2));
    await open(place).remove();
    expect(existsSync(place.dir)).toBe(false);
  });
});

/** The member as a new agent finds it, with the order to rewind its data. */
function rewinding(place: Place, rewind: Member['data']['rewind']): Member {
  const upstream = { member: 'n2', address: '127.0.0.1', port: 5433 };
  const member = new Member(
    place,
    {
      ...environment,
      progressed: () => undefined,
      tell: () => undefined,
      secrets: { agent: { user: 'agent', password: '' } },
    } as unknown as MemberEnvironment,
    {
      goal: { kind: 'follow', upstream, rewindFrom: { ...upstream }, slot: 'n1', name: 'n1@2' },
      term: 2,
      record: { incarnation: 2 },
      engine: { major: 18 },
      systemIdentifier: null,
    } as unknown as Orders,
  );
  member.data.rewind = rewind;
  return member;
}

test('the data of an interrupted rewind are set aside, not deleted', async () => {
  const place = await placed('h1');
  const member = rewinding(place, async ({ beforeWriting }) => {
    await beforeWriting(0, 0);
    throw new Error('killed');
  });
  await rewindMember(member, AbortSignal.timeout(120_000));
  expect(await MACHINE.readMarker(place.dir)).toMatchObject({ incarnation: 0, rewinding: 1 });
  await member.storage.setAside();
  expect(existsSync(place.dir)).toBe(false);
  expect(existsSync(join(`${place.dir}.aside-1`, 'data'))).toBe(true);
});

test('a rewind is given up when three agents have died in it, and no sooner', async () => {
  const place = await placed('h1');
  const { signal } = new AbortController();
  const away = new PgorbitError('timed-out', 'the source is away');
  for (let deaths = 0; deaths < 3; deaths++) {
    // An attempt that ends does not count.
    const waiting = rewinding(place, () => Promise.reject(away));
    await expect(rewindMember(waiting, signal)).rejects.toMatchObject({ code: 'host-unreachable' });
    await new Promise((died) => {
      const dying = rewinding(place, () => new Promise(() => died(null)));
      void rewindMember(dying, signal);
    });
  }
  const last = rewinding(place, () => Promise.reject(away));
  await rewindMember(last, signal);
  expect(last.memory.rewindFailed).toBe(true);
  expect(await MACHINE.readMarker(place.dir)).toMatchObject({ incarnation: 1 });
});

test.each([
  ['an unfinished copy', 0, 1],
  ['no complete copy', 2, 2],
])('the data that a repair has set aside are put back in place of %s', async (_, copy, left) => {
  const place = await placed('h1');
  const marker = (await MACHINE.readMarker(place.dir))!;
  const record = { incarnation: 2, automatic: true, former: { incarnation: 1, replacedBy: 2 } };
  const storage = openStorage(place, environment, () => ({ record }) as Orders);
  await storage.setAside();
  await placed('h1');
  await MACHINE.writeMarker(place.dir, { ...marker, incarnation: copy });
  await storage.putBack();
  expect(await MACHINE.readMarker(place.dir)).toMatchObject({ incarnation: left });
});
