/**
 * Gives one snapshot to a READ COMMITTED statement that changes rows in several steps or on several
 * datanodes. PostgreSQL takes the snapshot of such a step only when it executes it, so commits are
 * held back until the last step has begun. If they cannot wait that long, the statement is undone
 * and runs again.
 */
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import { TEXT_BYTES } from '../execute/collect.ts';
import type { Context, Snapshot } from '../session/context.ts';
import { isOldMap } from '../execute/old-map.ts';
import { untilConsistent } from './snapshot.ts';

/** Returns the context for a step after which the statement takes further snapshots. */
export function notLast(context: Context): Context {
  const { snapshot } = context;
  if (snapshot === undefined) return context;
  return {
    ...context,
    snapshot: { take: (...step) => snapshot.take(...step), end: async () => undefined },
  };
}

const isConflict = (error: unknown): boolean =>
  error instanceof UpstreamError && error.state === '40001' && !isOldMap(error);

/**
 * Runs a statement in the open transaction.
 * @param isNew whether the transaction consists of this statement
 * @param work gets a context with `snapshot`, unless the transaction needs none
 */
export async function inOneSnapshot(
  context: Context,
  isNew: boolean,
  work: (context: Context) => Promise<Buffer>,
): Promise<Buffer> {
  const { transaction, barrier } = context;
  if (context.snapshot !== undefined || transaction.isolated || barrier.isOff) return work(context);
  const answer = new HeldAnswer(context.write);
  const write = (bytes: Buffer): boolean => answer.write(bytes);
  return transaction.undoable(isNew, async (rollBack) => {
    const undo = async (): Promise<void> => {
      answer.discard();
      await rollBack();
    };
    const once = async (attempt: Snapshot, wasSlow: boolean): Promise<Buffer> => {
      // REPEATABLE READ keeps no commit waiting, and has the same result unless it meets a row
      // that another transaction has changed meanwhile.
      if (isNew && wasSlow)
        try {
          return await transaction.isolate(() => work({ ...context, write }));
        } catch (error) {
          if (!isConflict(error)) throw error;
          await undo();
        }
      const snapshot: Snapshot = {
        take: (...step) => attempt.take(...step),
        end: () => attempt.end().then(() => answer.send()),
      };
      return work({ ...context, write, snapshot });
    };
    try {
      return await untilConsistent(context, once, undo);
    } finally {
      answer.send();
    }
  });
}

/** Keeps rows and notices from the client while the statement may have to run again. */
class HeldAnswer {
  readonly #write: Context['write'];
  #held: Buffer[] | null = [];
  #bytes = 0;

  constructor(write: Context['write']) {
    this.#write = write;
  }

  write(bytes: Buffer): boolean {
    if (this.#held === null) return this.#write(bytes);
    this.#held.push(bytes);
    if ((this.#bytes += bytes.length) > TEXT_BYTES) this.send();
    return true;
  }

  send(): void {
    for (const message of this.#held ?? []) this.#write(message);
    this.#held = null;
  }

  /** @throws ClientError 40001 if the client has received a part of the answer */
  discard(): void {
    if (this.#held === null)
      throw new ClientError('40001', 'could not serialize access due to concurrent update', {
        hint: 'Run the transaction again.',
      });
    [this.#held, this.#bytes] = [[], 0];
  }
}
