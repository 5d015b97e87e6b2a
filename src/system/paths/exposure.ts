/** Tells whether other accounts can change what a path leads to. */
import { errnoOf } from '../errors.ts';
import { blocking, awaiting, type Steps } from './steps.ts';
import { isGuarded, isRoot, keepsName, onlyRoot, type Access, type Trust } from './trust.ts';
import { shown, textOf, walking, type Place } from './walk.ts';

/** The names on the way to `path`, as far as they exist. */
const wayTo = (path: string): Steps<Place[]> =>
  walking(function* (walk) {
    walk.followsEveryLink = true;
    try {
      yield* walk.to(textOf(path), true, false, true);
    } catch (error) {
      if (!['unsafe', 'ENOENT', 'ENOTDIR', 'ELOOP', 'EACCES'].includes(errnoOf(error) ?? ''))
        throw error;
    }
    return walk.way;
  });

interface View {
  trusts: Trust;
  /** Leaves out the permissions that do not count. */
  seen: (access: Access) => Access;
  /** What is assumed of a missing name. */
  missing: Access | null;
}

function weakestOf(way: Place[], { trusts, seen, missing }: View): string | null {
  const loose = way.find(
    ({ folder, entry }) => !keepsName(seen(folder.stats), entry?.stats ?? missing, trusts),
  );
  if (loose !== undefined) return shown(loose.folder.real);
  const link = way.find(({ entry }) => entry?.stats.isSymbolicLink() && !trusts(entry.stats.uid));
  if (link !== undefined) return shown(link.entry!.real);
  const last = way.at(-1)?.entry;
  if (last == null || last.stats.isSymbolicLink()) return null;
  return isGuarded(seen(last.stats), trusts) ? null : shown(last.real);
}

/** The umask 002, and conda-forge's packages, let the owner's own group write. */
function withoutOwnGroup({ uid, gid, mode }: Access): Access {
  const isOwn = gid === 0 || (gid === uid && String(gid) === process.env['SUDO_GID']);
  return { uid, gid, mode: isOwn ? mode & ~0o020 : mode };
}

/**
 * The first folder on the way to `path`, or `path` itself, that another account can change. Null if
 * there is none, or if this process is not root. It blocks, so the path should be on a local disk.
 */
export const exposedPart = (path: string, trusts: Trust = onlyRoot): string | null =>
  isRoot()
    ? weakestOf(blocking(wayTo(path)), { trusts, seen: withoutOwnGroup, missing: null })
    : null;

/** Like exposedPart(), but for this process's account, whichever that is. Root is trusted, too. */
export async function partChangedByOthers(path: string): Promise<string | null> {
  return weakestOf(await awaiting(wayTo(path)), {
    trusts: (uid) => onlyRoot(uid) || uid === process.geteuid?.(),
    seen: (access) => access,
    missing: null,
  });
}

/**
 * Like exposedPart(), for one account. A missing name in a folder such as /tmp does not count, so
 * whoever creates it has to ask again.
 */
export async function partChangedBy(
  user: { uid: number; gid: number } | null,
  path: string,
): Promise<string | null> {
  if (user === null) return null;
  return weakestOf(await awaiting(wayTo(path)), {
    trusts: (uid) => uid !== user.uid,
    seen: ({ uid, gid, mode }) => ({ uid, gid, mode: mode & ~(gid === user.gid ? 0o002 : 0o020) }),
    missing: { uid: 0, gid: 0, mode: 0 },
  });
}
