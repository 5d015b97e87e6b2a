import { PassThrough } from 'node:stream';
import type { Socket } from 'node:net';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { CancelKeys } from './cancel.ts';
import { message } from './buffer.ts';
import { type DetachedSocket, forwardMessages } from './forward.ts';

const side = (): DetachedSocket & { socket: PassThrough } =>
  ({ socket: new PassThrough(), received: Buffer.alloc(0) }) as unknown as DetachedSocket & {
    socket: PassThrough & Socket;
  };

describe('forwarding', () => {
  it('stops after the wanted message however the stream is divided, and can resume', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.array(fc.uint8Array({ maxLength: 30 }), { maxLength: 8 }),
        fc.integer({ min: 1, max: 20 }),
        async (payloads, size) => {
          const first = Buffer.concat([
            ...payloads.map((payload) => message('D', payload)),
            message('Z', Buffer.from('I')),
          ]);
          const second = Buffer.concat([message('C'), message('Z', Buffer.from('T'))]);
          const stream = Buffer.concat([first, second]);
          const [from, to] = [side(), side()];
          from.received = stream.subarray(0, size);
          for (let at = size; at < stream.length; at += size)
            from.socket.write(stream.subarray(at, at + size));
          for (const expected of [first, second]) {
            expect(await forwardMessages(from, to, (type) => type === 'Z')).toBe(true);
            expect(to.socket.read()).toEqual(expected);
          }
        },
      ),
      { numRuns: 50 },
    );
  });

  it('ends when a side is closed', async () => {
    const [from, to] = [side(), side()];
    const forwarded = forwardMessages(from, to);
    to.socket.destroy();
    expect(await forwarded).toBe(false);
    expect(await forwardMessages(from, to)).toBe(false);
  });
});

describe('cancel keys', () => {
  it('are as long as the protocol allows, and cancel only with the whole secret', async () => {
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
