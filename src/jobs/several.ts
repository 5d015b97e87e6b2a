/** Reads several repositories at the same time, so that one that is down holds up no other. */
import { away } from '../backup/folder-store.ts';
import { isS3 } from '../backup/s3/settings.ts';
import type { Store } from '../backup/store.ts';
import type { Control } from '../common/control.ts';
import type { NamedRepository } from '../model/restore.ts';
import { hasCode, PgorbitError } from '../system/errors.ts';
import { repositoryOf, type RepositoryOptions } from './repository.ts';

/** How long a repository may take to open after another one was read. S3 would retry for a minute. */
const OPEN_TIMEOUT_MS = 10_000;

/** The options that concern this one of several repositories. */
function optionsFor({ to, keyFile }: NamedRepository, given: RepositoryOptions): RepositoryOptions {
  // The empty name keeps the environment's key from a repository that is not encrypted.
  return {
    ...(isS3(to) && given),
    keyFile: keyFile === undefined ? '' : (given.keyFile ?? keyFile),
  };
}

/**
 * @param hasOther whether the caller can go on without any of these
 * @returns the results in the order of `among`, and the errors by repository
 */
export async function readEach<T>(
  control: Control,
  among: readonly NamedRepository[],
  options: RepositoryOptions,
  read: (store: Store) => Promise<T>,
  hasOther = false,
): Promise<{ read: T[]; failed: Map<string, unknown> }> {
  let timer: NodeJS.Timeout | undefined;
  let beginWait = (): void => {};
  const late = new Promise<null>((resolve) => {
    beginWait = () => void (timer ??= setTimeout(() => resolve(null), OPEN_TIMEOUT_MS));
  });
  if (hasOther) beginWait();
  const outcomes = await Promise.allSettled(
    among.map(async (one) => {
      const cut = new AbortController();
      const signal = AbortSignal.any([control.signal, cut.signal]);
      const opening = repositoryOf({ ...control, signal }, one.to, optionsFor(one, options));
      const store = await Promise.race([opening, late]).catch((error: unknown) => {
        // The archiver has created the manifest's repository.
        throw hasCode(error, 'no-such-backup') && !isS3(one.to) ? away(one.to) : error;
      });
      if (store === null) {
        cut.abort();
        throw new PgorbitError(
          'timed-out',
          `it has not answered within ${OPEN_TIMEOUT_MS / 1000} s`,
        );
      }
      const result = await read(store);
      beginWait();
      return result;
    }),
  );
  clearTimeout(timer);
  control.signal.throwIfAborted();
  return {
    read: outcomes.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : [])),
    failed: new Map(
      outcomes.flatMap((one, i) =>
        one.status === 'rejected' ? [[among[i]!.to, one.reason as unknown] as const] : [],
      ),
    ),
  };
}
