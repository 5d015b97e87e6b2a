/**
 * The simulated counterpart of src/agent/host/storage-host.ts. A request may still be carried out
 * after its sender has given up, has crashed, or has sent another one.
 */
import type { ImageOwner, ImageState, StorageHost } from '../../src/model/images.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { isSameRun } from '../../src/volume/network/keeper.ts';
import type { ModelAgent } from './agent.ts';
import type { ModelImages } from './images.ts';

const LOOK_MS = 3_000;
/** TCP retransmits at this interval, and for this long. */
const RETRY_MS = 400;
const GIVE_UP_MS = 30_000;

export function storageHostOf(agent: ModelAgent): StorageHost {
  const { world, host, process } = agent;
  const { clock, network, random } = world;
  const storage = world.storage!;
  const name = storage.host;
  const unreachable = (why: string): PgorbitError =>
    new PgorbitError('host-unreachable', `the storage host ${name} ${why}`);

  const travel = (from: string, to: string, arrive: () => void, ms = 0): void => {
    const end = clock.now + ms + GIVE_UP_MS;
    const attempt = (): void => {
      if (world.off.has(from)) return;
      if (!world.off.has(to) && network.agentsTalk(from, to)) arrive();
      else if (clock.now < end) clock.after(RETRY_MS, attempt);
    };
    const isSlow = network.trouble > 0 && random.chance(network.trouble);
    clock.after(ms + (isSlow ? random.int(100, 4_000) : random.int(1, 5)), attempt);
  };

  /** Never settles if the request or its answer is lost. */
  const call = <T>(work: (images: ModelImages) => Promise<T>, lateMs = 0): Promise<T> =>
    new Promise((resolve, reject) => {
      const answer = (settle: () => void): void =>
        travel(name, host, () => process.after(0, settle));
      const arrive = (): void => {
        const other = world.agents.get(name)!;
        if (!other.process.alive) return answer(() => reject(unreachable('refuses connections')));
        other.process.after(0, () => {
          work(other.images!).then(
            (result) => answer(() => resolve(result)),
            (error: Error) => answer(() => reject(error)),
          );
        });
      };
      travel(host, name, arrive, lateMs);
    });

  const look = ({ member }: ImageOwner): Promise<ImageState> =>
    new Promise((resolve, reject) => {
      const cancel = process.after(LOOK_MS, () => reject(unreachable('does not answer')));
      call((images) => images.look(host, member))
        .then(resolve, reject)
        .finally(cancel);
    });

  return {
    name,
    look,
    async ask(request, signal) {
      const isLate = storage.lateness > 0 && random.chance(storage.lateness);
      world.trace(
        () =>
          `${request.member} asks: ${Object.values(request.order).join(' ')} (term ${request.term})${isLate ? ', which will arrive late' : ''}`,
      );
      const done = new AbortController();
      const abort = (): void => done.abort();
      const watch = async (): Promise<never> => {
        for (;;) {
          await sleep(LOOK_MS, done.signal, process);
          if (done.signal.aborted) throw unreachable('is no longer waited for');
          if (isLate) throw unreachable('does not answer');
          if (!isSameRun((await look(request)).ticket, request.ticket))
            throw unreachable('has a new agent');
        }
      };
      signal?.throwIfAborted();
      signal?.addEventListener('abort', abort);
      try {
        const lateMs = isLate ? random.int(LOOK_MS, GIVE_UP_MS) : 0;
        return await Promise.race([call((images) => images.serve(host, request), lateMs), watch()]);
      } finally {
        signal?.removeEventListener('abort', abort);
        abort();
      }
    },
  };
}
