/** The counterpart of account.ts: a process that switches to another account and runs tasks. */
import { giveUpRoot } from './give-up-root.ts';
import { collectWhenIdle } from './idle-heap.ts';
import { errorOf, failureOf, tasks, type News, type Order } from './account.ts';

const say = (news: News): void => void process.send?.(news);

export function carryOutTasks(): void {
  try {
    giveUpRoot();
  } catch (error) {
    // The parent ends this process when it has read the cause.
    process.on('disconnect', () => process.exit(1));
    return say({ kind: 'failed', error: failureOf(error) });
  }
  process.umask(0o077);
  collectWhenIdle();
  const underWay = new Map<number, AbortController>();
  const questions = new Map<
    string,
    { resolve: (value: unknown) => void; reject: (error: Error) => void }
  >();
  let asked = 0;

  const run = async ({ id, task, input }: Extract<Order, { kind: 'run' }>): Promise<void> => {
    const aborter = new AbortController();
    underWay.set(id, aborter);
    try {
      const found = tasks.get(task);
      if (found === undefined) throw new Error(`there is no task ${task}`);
      const value = await found.run(input as never, {
        signal: aborter.signal,
        progress: (state) => say({ kind: 'progress', id, value: state }),
        ask: (question, about) =>
          new Promise((resolve, reject) => {
            asked += 1;
            questions.set(`${id} ${asked}`, { resolve, reject });
            say({ kind: 'ask', id, question: asked, name: question, input: about });
          }),
      });
      say({ kind: 'done', id, value });
    } catch (error) {
      say({ kind: 'done', id, error: failureOf(error) });
    } finally {
      underWay.delete(id);
    }
  };
  process.on('message', (order: Order) => {
    if (order.kind === 'run') void run(order);
    else if (order.kind === 'abort') underWay.get(order.id)?.abort();
    else {
      const waiting = questions.get(`${order.id} ${order.question}`);
      questions.delete(`${order.id} ${order.question}`);
      if (order.error === undefined) waiting?.resolve(order.value);
      else waiting?.reject(errorOf(order.error));
    }
  });
  process.on('disconnect', () => process.exit());
  say({ kind: 'ready' });
}
