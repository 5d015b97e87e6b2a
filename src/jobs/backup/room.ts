/** Keeps the backups of the default schedule, which nobody has asked for, from filling a disk. */
import { watchingRoom } from '../../backup/copy/room.ts';
import { isS3 } from '../../backup/s3/settings.ts';
import { requireRoom } from '../../model/space.ts';
import { diskAt } from '../../system/disk-space.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';

const ADVICE = {
  hasAside: false,
  otherwise: 'if the manifest has `full`, backups are taken as long as they fit at all',
};

/**
 * Runs `take` unless the backup would leave too little room, and ends it if it does so after all.
 * The room of a bucket is not known.
 * @param bytes the expected size in the repository
 * @throws `volume-full`
 */
export async function leavingRoom<T>(
  { to, bytes }: { to: string; bytes: () => Promise<number> },
  signal: AbortSignal,
  take: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  if (isS3(to)) return take(signal);
  try {
    requireRoom('backup', [{ dataBytes: await bytes(), disk: await diskAt(to) }], ADVICE);
    return await watchingRoom({ work: 'backup', folder: to, advice: ADVICE }, signal, take);
  } catch (cause) {
    if (!hasCode(cause, 'volume-full')) throw cause;
    const message = `${cause.message}; \`keep\` in the manifest lets old backups be removed`;
    throw new PgorbitError('volume-full', message, { hint: cause.hint, cause });
  }
}
