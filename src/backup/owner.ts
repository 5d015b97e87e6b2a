/**
 * A restored copy has the system identifier of its source, and so, under the same name, the same
 * folder in a repository. Only the cluster that owner.json names writes there.
 */
import { OWNER, type Owner } from '../contract/backups.ts';
import type { LockOut } from '../model/lock-out.ts';
import type { ClusterRef } from '../model/report.ts';
import { PgorbitError } from '../system/errors.ts';
import { type TimelineHistory, withAncestors } from '../wal/history.ts';
import { readDescriptions, readTimelines } from './holdings.ts';
import type { SystemFolder } from './repository.ts';
import { copyNoteIn, isSameHistory, onlyAPart, partialNoteIn } from './restore/copy-note.ts';

const FILE = 'owner.json';

/** A cluster that wants to write. `history` asks its server. */
export interface Writer {
  clusterId: string;
  history: () => Promise<TimelineHistory>;
}

/** Null if no cluster has claimed the folder. */
export const readOwner = (system: SystemFolder): Promise<Owner | null> =>
  system.document(OWNER, FILE);

const encode = (owner: Owner): Buffer => Buffer.from(`${JSON.stringify(owner)}\n`);

export class OfAnotherCluster extends PgorbitError {
  constructor(system: SystemFolder, successor?: string) {
    super(
      'unsafe',
      successor !== undefined
        ? `${system.path()} is closed: this cluster was declared lost, and the cluster ${successor} has taken its place`
        : `${system.path()} belongs to another cluster of the same name: one of the two is a restored copy`,
      {
        hint:
          successor !== undefined
            ? `keep all clients away from this cluster, and stop it with \`pgorbit down\`. If it is to go on instead, \`pgorbit backup --take-over --repo ${system.store.where}\` opens the folder again`
            : `name another repository. If the other cluster is gone for good, \`pgorbit backup --take-over --repo ${system.store.where}\`${system.store.encryption === undefined ? '' : ' with --key-file'} lets this one take its place`,
      },
    );
  }
}

/** Becomes the owner of a folder that has none. Throws PgorbitError `unsafe` if it is another's. */
export async function claimSystem(system: SystemFolder, writer: Writer): Promise<void> {
  let owner = await readOwner(system);
  if (owner === null) {
    if (await isNewCopy(system, await writer.history())) throw new OfAnotherCluster(system);
    const own: Owner = { format: 1, clusterId: writer.clusterId };
    owner = (await system.store.create(system.key(FILE), encode(own)))
      ? own
      : await readOwner(system);
  }
  if (owner?.clusterId !== writer.clusterId) throw new OfAnotherCluster(system, owner?.successor);
}

/** Keeps a lost cluster from writing to its folder, which stays as it is for restores. */
export async function lockOut(
  system: SystemFolder,
  { cluster: successor, clusterId }: ClusterRef,
  signed: LockOut,
): Promise<void> {
  const before = await readOwner(system);
  const next: Owner = { ...before, format: 1, clusterId, successor, lockOut: signed };
  await system.store.put(system.key(FILE), encode(next));
  // An archiver that was only frozen reads the owner when it has lost its lock. In a folder, that
  // does not expire.
  if (system.store.local('.') !== null) await system.store.delete(system.key('archive.lock'));
}

/** Whether the history is that of a restored copy, and the folder holds only what others wrote. */
async function isNewCopy(system: SystemFolder, history: TimelineHistory): Promise<boolean> {
  const begun = withAncestors(history).findLast(({ parents }) => copyNoteIn(parents.at(-1)));
  if (begun === undefined) return false;
  if ((await system.labels()).length + (await system.archived()).length === 0) return false;
  return !(await historiesIn(system)).some((one) => isSameHistory(one, begun));
}

async function historiesIn(system: SystemFolder): Promise<TimelineHistory[]> {
  const { histories } = await readTimelines(system, (await readDescriptions(system)).infos);
  return histories.flatMap(withAncestors);
}

/**
 * Makes the writer's history the present one. The caller holds the lock of `system`. Throws
 * PgorbitError `locked` while the former owner archives, and `unsafe` if it has used the writer's
 * timeline numbers.
 * @param admit may refuse it, after all other checks. It learns whether the owner changes.
 */
export async function takeOverSystem(
  system: SystemFolder,
  writer: Writer,
  admit?: (changesOwner: boolean) => Promise<void>,
): Promise<void> {
  const history = await writer.history();
  const [owner, known] = [await readOwner(system), await historiesIn(system)];
  const mine = withAncestors(history);
  const hasBegunIt = owner?.clusterId === writer.clusterId && !owner.takeovers?.length;
  for (const own of mine) {
    const whole = partialNoteIn(own.parents.at(-1));
    // A copy of such a copy may continue the folder that the first one has begun.
    if (whole !== undefined && (hasBegunIt || !known.some((one) => isSameHistory(one, own))))
      throw onlyAPart(whole);
  }
  const inTheWay = known.find((one) => {
    const own = mine.find(({ timeline }) => timeline === one.timeline);
    return own === undefined ? one.timeline > history.timeline : !isSameHistory(one, own);
  });
  if (inTheWay !== undefined)
    throw new PgorbitError(
      'unsafe',
      `this cluster is on timeline ${history.timeline}, and can't continue ${system.path()}, which has a timeline ${inTheWay.timeline} of another cluster`,
      { hint: 'name a new repository; the old one stays readable with --repo' },
    );
  const isOwn =
    owner === null ? !(await isNewCopy(system, history)) : owner.clusterId === writer.clusterId;
  const from = Math.max(1, ...known.map(({ timeline }) => timeline));
  const takeovers = [...(owner?.takeovers ?? []), ...(isOwn ? [] : [{ at: Date.now(), from }])];
  const archive = isOwn
    ? null
    : await system.store.lock(system.key('archive.lock'), 'the change of the owner');
  try {
    await admit?.(!isOwn);
    const { clusterId } = writer;
    const next: Owner = { format: 1, clusterId, confirmed: history.timeline, takeovers };
    // The lost cluster may still come back.
    if (owner?.lockOut !== undefined && owner.lockOut.lost !== clusterId)
      next.lockOut = owner.lockOut;
    await system.store.put(system.key(FILE), encode(next));
  } finally {
    await archive?.release();
  }
}
