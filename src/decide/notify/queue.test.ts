import { expect, it } from 'vitest';
import type { Notification, NotifyFormat } from '../../model/notify.ts';
import type { Failure } from './answers.ts';
import { DeliveryQueue } from './queue.ts';

const failed = (cause: Failure['cause'], more = {}): Failure => ({ error: '', cause, ...more });

/** Sends the messages for an hour at most. @returns each attempt, as `ID@SECOND` */
function deliver(
  ids: string,
  answer: (id: string, second: number) => Failure | null,
  format: NotifyFormat = 'json',
) {
  const queue = new DeliveryQueue(format);
  let waiting = [...ids].map((id): Notification => ({ id, time: '', alerts: [] }));
  const attempts: string[] = [];
  let accepted = '';
  for (let now = 0; waiting.length > 0 && now < 3_600_000;) {
    const { notification, at } = queue.next(waiting);
    now = Math.max(now, at);
    const failure = answer(notification.id, now / 1000);
    attempts.push(`${notification.id}@${now / 1000}`);
    if (failure === null) accepted += notification.id;
    if (queue.note(notification, waiting, failure, now))
      waiting = waiting.filter((one) => one !== notification);
  }
  return { attempts: attempts.join(' '), accepted, left: waiting.length };
}

it("does not repeat a refused content, and keeps to the receiver's rate", () => {
  const { attempts } = deliver('abc', (id) => (id === 'a' ? failed('message') : null), 'dingtalk');
  expect(attempts).toBe('a@0 b@3.1 c@6.2');
});

it('lets others pass a message that fails for an unknown cause, and gives it up at last', () => {
  const { attempts } = deliver('abc', (id) => (id === 'a' ? failed('unknown') : null));
  expect(attempts).toBe('a@0 a@1 b@1 c@1 a@3 a@7 a@15 a@31 a@61 a@91');
});

it('also lets them pass several such messages', () => {
  const result = deliver('abcde', (id) => (id < 'd' ? failed('unknown') : null));
  expect(result).toMatchObject({ accepted: 'de', left: 0 });
  expect(result.attempts).toContain('e@1');
});

it('sends a new message at once, while a refused one waits for its next attempt', () => {
  const queue = new DeliveryQueue('json');
  const [refused, fresh] = ['a', 'b'].map((id): Notification => ({ id, time: '', alerts: [] }));
  for (const second of [0, 1, 3, 7, 15])
    queue.note(refused!, [refused!], failed('unknown'), second * 1000);
  const other = { ...fresh!, id: 'c' };
  queue.note(other, [refused!, other], failed('unknown'), 15_000);
  expect(queue.next([refused!, other, fresh!])).toEqual({ notification: fresh, at: 15_000 });
});

it.each(['receiver', 'unknown'] as const)(
  'keeps all, in order, through an outage (%s)',
  (cause) => {
    const { accepted, attempts } = deliver('abc', (_, second) =>
      second < 1800 ? failed(cause) : null,
    );
    expect(accepted).toBe('abc');
    expect(attempts.split(' ').length).toBeLessThan(140);
  },
);

it('sends nothing for as long as the receiver asks', () => {
  const { attempts } = deliver('ab', (_, second) =>
    second === 0 ? failed('receiver', { waitMs: 90_000 }) : null,
  );
  expect(attempts).toBe('a@0 a@90 b@90');
});
