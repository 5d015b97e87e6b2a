import { openAccount } from '../../system/account.ts';
import { mkdir } from 'node:fs/promises';
import { beforeEach, describe, expect, it } from 'vitest';
import { silentLog } from '../../system/log.ts';
import { MACHINE, type Machine } from '../machine.ts';
import { Member, type MemberEnvironment } from './member.ts';
import type { Place } from './place.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';
import { createData, GOAL, ordersFor, placeOn } from '../testing/build.ts';

let place: Place;
beforeEach(() => {
  place = placeOn(temporaryFolder(), 'n2');
});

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

it('leaves no process of a server that exits during a query', async () => {
  await createData(place);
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
  const member = new Member(
    place,
    { ...environment, machine },
    ordersFor('n2', { kind: 'remove' }),
  );
  expect(await member.facts()).toMatchObject({ process: 'none' });
  expect(member.pid, 'the member counts as running until its processes have ended').toBeNull();
});

describe('a member that is being removed', () => {
  it('ignores data that a new member of the same name creates after the removal', async () => {
    const member = new Member(place, environment, ordersFor('n2', { kind: 'remove' }));
    expect(await member.facts()).toMatchObject({ data: null, debris: false, aside: false });
    await createData(place);
    expect(await member.facts()).toMatchObject({ data: null, debris: false, aside: false });
    member.orders = ordersFor('n2', GOAL.follow);
    expect(await member.facts()).toMatchObject({ data: { incarnation: 1 } });
    // The host now knows of the new member, so a removal concerns these files.
    member.orders = ordersFor('n2', { kind: 'remove' });
    expect(await member.facts()).toMatchObject({ data: { incarnation: 1 } });
  });

  it('still reports data that were set aside', async () => {
    await mkdir(`${place.dir}.aside-1`, { recursive: true });
    const member = new Member(place, environment, ordersFor('n2', { kind: 'remove' }));
    expect(await member.facts()).toMatchObject({ data: null, aside: true });
    expect(await member.facts()).toMatchObject({ data: null, aside: true });
  });
});
