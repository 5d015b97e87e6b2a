import { openAccount } from '../../system/account.ts';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { silentLog } from '../../system/log.ts';
import { writeMarker } from '../../volume/marker.ts';
import type { Goal } from '../../model/record.ts';
import { memberRecord, specOf } from '../../decide/group/testing/build.ts';
import { MACHINE, type Machine } from '../machine.ts';
import { Member, type MemberEnvironment, type Orders } from './member.ts';
import { placeOf, type Place } from './place.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';

let root: string;
let place: Place;
beforeEach(async () => {
  root = temporaryFolder();
  place = placeOf({
    home: join(root, 'home'),
    volume: root,
    cluster: 'shop',
    clusterId: '0123456789ab',
    group: 'main',
    member: 'n2',
    host: 'h1',
  });
});

const orders = (goal: Goal): Orders =>
  ({
    goal,
    term: 1,
    record: memberRecord('n2'),
    spec: specOf(['n1', 'n2']),
    systemIdentifier: null,
    addresses: [],
    engine: { major: 18 },
  }) as unknown as Orders;
const FOLLOW = {
  kind: 'follow',
  upstream: { member: 'n1', address: '127.0.0.1', port: 5432 },
  slot: 'n2',
  name: 'n2@1',
} as unknown as Goal;
const environment = {
  machine: MACHINE,
  account: openAccount(null),
  secrets: { agent: { user: 'agent', password: '' } },
  log: silentLog(),
  current: () => true,
  leased: () => true,
  justBegun: () => false,
  superseded: () => false,
  wake: () => undefined,
  progressed: () => undefined,
} as unknown as MemberEnvironment;

/** Creates complete data in the member's folder on the shared volume. */
async function made(): Promise<void> {
  await mkdir(place.dataDir, { recursive: true });
  await writeMarker(place.dir, {
    format: 1,
    clusterId: '0123456789ab',
    cluster: 'shop',
    group: 'main',
    member: 'n2',
    incarnation: 1,
    term: 1,
    systemIdentifier: null,
    madeAt: '2026-01-01T00:00:00Z',
  });
}

it('leaves no process of a server that exits during a query', async () => {
  await made();
  let end = (): void => undefined;
  const exited = new Promise<void>((resolve) => (end = resolve));
  const machine = {
    ...MACHINE,
    findPostmaster: () => ({ id: { pid: 4711 }, exited, release: () => undefined }),
    connect: () => ({
      observe: () => {
        end();
        return exited.then(() => Promise.reject(new Error('the connection was closed')));
      },
      close: () => Promise.resolve(),
    }),
    fence: () => Promise.resolve({ killed: 1, how: 'cgroup' }),
  } as unknown as Machine;
  const member = new Member(place, { ...environment, machine }, orders({ kind: 'remove' }));
  expect(await member.facts()).toMatchObject({ process: 'none' });
  expect(member.pid, 'the member counts as running until its processes have ended').toBeNull();
});

describe('a member that is being removed', () => {
  it('ignores data that a new member of the same name creates after the removal', async () => {
    const member = new Member(place, environment, orders({ kind: 'remove' }));
    expect(await member.facts()).toMatchObject({ data: null, debris: false, aside: false });
    await made();
    expect(await member.facts()).toMatchObject({ data: null, debris: false, aside: false });
    member.orders = orders(FOLLOW);
    expect(await member.facts()).toMatchObject({ data: { incarnation: 1 } });
    // The host now knows of the new member, so a removal concerns these files.
    member.orders = orders({ kind: 'remove' });
    expect(await member.facts()).toMatchObject({ data: { incarnation: 1 } });
  });

  it('still reports data that were set aside', async () => {
    await mkdir(`${place.dir}.aside-1`, { recursive: true });
    const member = new Member(place, environment, orders({ kind: 'remove' }));
    expect(await member.facts()).toMatchObject({ data: null, aside: true });
    expect(await member.facts()).toMatchObject({ data: null, aside: true });
  });
});
