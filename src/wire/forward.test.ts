import { PassThrough } from 'node:stream';
import type { Socket } from 'node:net';
import { describe, expect, it } from 'vitest';
import { CancelKeys } from './cancel.ts';
import { message } from './buffer.ts';
import { type DetachedSocket, forwardMessages } from './forward.ts';

const side = (): DetachedSocket & { socket: PassThrough } =>
  ({ socket: new PassThrough(), received: Buffer.alloc(0) }) as unknown as DetachedSocket & {
    socket: PassThrough & Socket;
  };

describe('forwarding', () => {
  it('begins with the bytes that were already received, and ends when a side is closed', async () => {
    const [from, to] = [side(), side()];
    const stream = Buffer.concat([message('C'), message('Z', Buffer.from('T'))]);
    from.received = stream.subarray(0, 3);
    from.socket.pause().write(stream.subarray(3));
    const forwarded = forwardMessages(from, to);
    await expect.poll(() => to.socket.read(stream.length)).toEqual(stream);
    to.socket.destroy();
    await forwarded;
    await forwardMessages(from, to);
  });
});

describe('cancel keys', () => {
  it('have a 4-byte secret in protocol 3.0 and a 32-byte one in 3.2, which must match completely', async () => {
    const keys = new CancelKeys();
    const cancelled: string[] = [];
    const old = keys.issue(0, async () => void cancelled.push('3.0'));
    const key = keys.issue(2, async () => void cancelled.push('3.2'));
    expect([old.length, key.length]).toEqual([8, 36]);
    await keys.cancel(key.subarray(0, 8));
    await keys.cancel(Buffer.concat([key.subarray(0, 35), Buffer.from([key[35]! ^ 1])]));
    await keys.cancel(Buffer.alloc(0));
    expect(cancelled).toEqual([]);
    await keys.cancel(old);
    await keys.cancel(key);
    keys.revoke(key);
    await keys.cancel(key);
    expect(cancelled).toEqual(['3.0', '3.2']);
  });
});
