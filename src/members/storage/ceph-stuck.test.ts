import { expect, it } from 'vitest';
import type { Clock } from '../../system/clock.ts';
import type { RbdImage } from '../../volume/ceph/image.ts';
import { StuckClient, type ClientLook } from './ceph-stuck.ts';

interface Moment extends Partial<ClientLook> {
  isDown?: boolean;
  isFull?: boolean;
}

const write = (id: number) => [{ id, object: 'rbd_data.1.0', isWatch: false }];
const WATCH = [{ id: 1, object: 'rbd_header.1', isWatch: true }];

/** The second in which the client is found stuck, with a `stall_timeout` of 15 s. */
async function stuckAt(momentAt: (second: number) => Moment): Promise<number | null> {
  let second = 0;
  const stuck = new StuckClient({ now: () => second * 1000 } as Clock);
  for (; second < 400; second++) {
    const { isDown, isFull, ...look } = momentAt(second);
    const read = () => (isDown ? Promise.reject(new Error('no answer')) : Promise.resolve(true));
    const image = { hasObject: read, entries: read, osdMap: async () => ({ isFull, epoch: 9 }) };
    const whole = { address: 'a', requests: write(1), epoch: 8, isWriterWaiting: false, ...look };
    await stuck.check(whole, image as unknown as RbdImage, 15_000);
    if (stuck.address !== null) return second;
  }
  return null;
}

it.each<[string, (second: number) => Moment, number | null]>([
  ['waits while a new one is served', () => ({}), 15],
  ['gets maps, and waits for an OSD that recovers', () => ({ epoch: 9 }), 310],
  ['waits as a new one does', () => ({ isDown: true }), null],
  ['waits for a full pool', () => ({ isFull: true }), null],
  ['still waits long after an outage', (s) => ({ isDown: s < 60 }), 70],
  ['goes on soon after an outage', (s) => (s < 68 ? { isDown: s < 60 } : { requests: [] }), null],
  ['is slow, but gets on', (s) => ({ requests: write(Math.floor(s / 14)) }), null],
  ['does not answer', () => ({ requests: null, isWriterWaiting: true }), null],
  ['only renews its watch', () => ({ requests: WATCH }), null],
  ['holds writes back, and asks no OSD', () => ({ requests: [], isWriterWaiting: true }), 15],
])('a client that %s', async (_, momentAt, expected) => {
  expect(await stuckAt(momentAt)).toBe(expected);
});
