import { spawn } from 'node:child_process';
import { chmod, stat } from 'node:fs/promises';
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { PgorbitError } from '../system/errors.ts';
import { Lifecycle } from '../system/lifecycle.ts';
import type { OsUser } from '../system/os-user.ts';
import { TopologyFeed } from './feed.ts';
import { TopologyFollower } from './follow.ts';
import { socketIn } from './lines.ts';
import { requestOperation, type MemberOperation, type MemberRequest } from './member-operation.ts';
import type { GroupTopology, Topology } from './topology.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';

const group = (name: string, primary: string): GroupTopology => ({
  name,
  term: 1,
  writes: 'open',
  primary,
  next: null,
  members: [],
});

let top: string;
let folder: string;
let now: Topology;
let feed: TopologyFeed;
let life: Lifecycle;
const errors: unknown[] = [];
const seen = vi.fn<(connected: boolean, primaries: (string | null)[]) => void>();

const open = async (user: OsUser | null = null): Promise<TopologyFeed> => {
  const opened = new TopologyFeed({ folder, user, topology: () => now, carryOut });
  await opened.listen();
  return opened;
};
const carryOut = async (request: string): Promise<void> => {
  const { operation } = JSON.parse(request) as MemberRequest;
  if (operation.kind !== 'switchover')
    throw new PgorbitError('remove-primary', 'it is the primary', { hint: 'hand over' });
};
const follow = (): TopologyFollower => {
  const follower = new TopologyFollower({
    path: socketIn(folder),
    onChange: ({ connected, topology }) =>
      seen(connected, topology?.groups.map(({ primary }) => primary) ?? []),
  });
  follower.start(life);
  return follower;
};

beforeEach(async () => {
  top = temporaryFolder();
  folder = join(top, 'topology');
  now = { cluster: 'shop', informed: true, groups: [group('dn1', 'a1'), group('dn2', 'b1')] };
  errors.length = 0;
  seen.mockClear();
  life = new Lifecycle((error) => errors.push(error));
  feed = await open();
});
afterEach(async () => {
  await life.stop();
  await feed.close();
});

it('sends the whole topology, then each changed group', async () => {
  const follower = follow();
  await expect.poll(() => seen).toHaveBeenLastCalledWith(true, ['a1', 'b1']);
  now = { ...now, groups: [now.groups[0]!, group('dn2', 'b2')] };
  feed.update();
  feed.update();
  await expect.poll(() => seen).toHaveBeenLastCalledWith(true, ['a1', 'b2']);
  now = { ...now, informed: false, groups: [group('dn2', 'b2')] };
  feed.update();
  await expect.poll(() => follower.topology).toEqual(now);
  expect(seen).toHaveBeenCalledTimes(3);
});

it('sends a new client the changes made while no client was connected', async () => {
  const first = connect(socketIn(folder));
  await once(first, 'data');
  first.destroy();
  await once(first, 'close');
  now = { ...now, groups: [group('dn1', 'a3')] };
  feed.update();
  follow();
  await expect.poll(() => seen).toHaveBeenLastCalledWith(true, ['a3']);
  expect(seen).toHaveBeenCalledTimes(1);
});

it('keeps the last topology while the agent is down, and reconnects', async () => {
  const follower = follow();
  await expect.poll(() => follower.connected).toBe(true);
  await feed.close();
  await expect.poll(() => follower.connected).toBe(false);
  expect(follower.topology).toEqual(now);
  now = { ...now, groups: [group('dn1', 'a2')] };
  feed = await open();
  await expect.poll(() => seen).toHaveBeenLastCalledWith(true, ['a2']);
  expect(errors).toEqual([]);
});

it("lets PostgreSQL's account and its group connect, and nobody else", async ({ skip }) => {
  expect((await stat(socketIn(folder))).mode & 0o777).toBe(0o660);
  if (process.getuid?.() !== 0) skip('only root can use other accounts');
  await feed.close();
  feed = await open({ name: 'postgres', uid: 4_001, gid: 4_001 });
  await chmod(top, 0o711);
  const connects = async (uid: number, gid: number): Promise<unknown> => {
    const program = `net.connect(process.argv[1]).once('data', () => process.exit())`;
    const child = spawn(process.execPath, ['-e', program, socketIn(folder)], {
      uid,
      gid,
      cwd: '/',
      stdio: 'ignore',
      timeout: 60_000,
    });
    return (await once(child, 'exit'))[0];
  };
  expect(await connects(4_001, 4_001)).toBe(0);
  expect(await connects(4_002, 4_001)).toBe(0);
  expect(await connects(4_002, 4_002)).toBe(1);
});

it('disconnects a client that does not read, and serves the others', async () => {
  const idle = connect(socketIn(folder)).pause();
  idle.on('error', () => undefined);
  const follower = follow();
  await expect.poll(() => follower.connected).toBe(true);
  const large = 'x'.repeat(200_000);
  const ended = new Promise((resolve) => idle.once('close', resolve));
  for (let round = 0; round < 20; round += 1) {
    now = { ...now, groups: [group('dn1', `${large}${round}`), now.groups[1]!] };
    feed.update();
    await expect.poll(() => follower.topology).toEqual(now);
  }
  idle.resume();
  await ended;
  expect(follower.connected).toBe(true);
});

it('returns the outcome of a member operation that a client requests', async () => {
  const request = (operation: MemberOperation): Promise<void> =>
    requestOperation(
      socketIn(folder),
      { group: 'dn1', user: 'ann', clientKey: '', serverKey: '', operation },
      life.signal,
    );
  await request({ kind: 'switchover', to: 'a2' });
  await expect(request({ kind: 'remove', member: 'a1' })).rejects.toMatchObject({
    code: 'remove-primary',
    message: 'it is the primary',
    hint: 'hand over',
  });
  await feed.close();
  await expect(request({ kind: 'switchover', to: 'a2' })).rejects.toMatchObject({
    code: 'agent-unreachable',
  });
});

it('pauses the writes to a suspended primary while no agent answers', async () => {
  const server = spawn('sleep', ['600']);
  try {
    now = { ...now, groups: [{ ...group('dn1', 'a1'), guardedPid: server.pid! }, now.groups[1]!] };
    const follower = follow();
    const writes = (): unknown => follower.topology?.groups.map((one) => one.writes);
    await expect.poll(writes).toEqual(['open', 'open']);
    await feed.close();
    server.kill('SIGSTOP');
    await expect.poll(writes).toEqual(['paused', 'open']);
    feed = await open();
    await expect.poll(writes).toEqual(['open', 'open']);
  } finally {
    server.kill('SIGKILL');
  }
});
