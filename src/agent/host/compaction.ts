/** Rewrites one part of a primary's most wasteful files. The part is stored twice until the reclones. */
import { basename, dirname, join } from 'node:path';
import { formatBytes } from '../../common/units.ts';
import { compactionObstacle, isRecloneDue } from '../../decide/group/sharing.ts';
import { SHARING_OBSTACLES } from '../../model/health.ts';
import { volumeNamed } from '../../contract/volumes.ts';
import { PgorbitError } from '../../system/errors.ts';
import { volumeMemberDir } from '../../system/home.ts';
import { reach } from '../../system/reach.ts';
import { run } from '../../volume/command.ts';
import { planCompaction, rewriteRange } from '../../volume/shared/compact.ts';
import { foldersBeside } from '../../volume/itemize.ts';
import { judgeSpace, readSpace } from '../../volume/space.ts';
import type { Needs } from '../needs.ts';

export type CompactionNeeds = Needs<'view' | 'volumes' | 'account' | 'decider' | 'tell'>;

/** A part is this share of the primary's data. */
const PART = 1 / 8;
const LARGEST_PART = 16 * 1024 ** 3;
/** How long the space of deleted clones is waited for. */
const CLEAN_MS = 60_000;

const running = new Set<string>();

const refusal = (group: string, why: string, hint: string): PgorbitError =>
  new PgorbitError('unsafe', `group ${group} is not compacted, because ${why}`, { hint });

function requireReclonable({ decider }: CompactionNeeds, group: string): void {
  const found = compactionObstacle(decider.contextOf(group)!);
  if (found !== null)
    throw refusal(
      group,
      `${found.name} can't be recloned: ${SHARING_OBSTACLES[found.cause]}`,
      'it would keep the old extents; repeat the command when `pgorbit status` shows that this is over',
    );
}

/**
 * @returns the bytes that were rewritten, and those that are still worth it
 * @throws `usage`, `unsafe`
 */
export async function compactPart(
  agent: CompactionNeeds,
  group: string,
  signal: AbortSignal,
): Promise<{ rewritten: number; left: number }> {
  const { spec } = agent.view.cluster!.document;
  const record = agent.view.groups.get(group)?.record;
  const name = record && spec.groups[group]?.volume;
  const wanted = volumeNamed(spec, name);
  const volume = wanted?.traits.hasMemberImages === false ? await agent.volumes.open(name!) : null;
  if (volume?.driver !== 'btrfs')
    throw new PgorbitError('usage', `group ${group} is not on a btrfs volume of one machine`, {
      hint: 'only those keep overwritten data; omit --compact',
    });
  const { primary, members } = record!;
  if (primary === null || running.has(group))
    throw refusal(
      group,
      primary === null ? 'it has no primary' : 'that is under way',
      'try again later',
    );
  requireReclonable(agent, group);
  running.add(group);
  try {
    // Only root may wait. Otherwise the space returns later, and counts as used until then.
    await run('btrfs', ['filesystem', 'sync', volume.path]);
    await run('timeout', [String(CLEAN_MS / 1000), 'btrfs', 'subvolume', 'sync', volume.path]);
    const dirOf = (member: string): string =>
      volumeMemberDir(volume.path, spec.cluster, group, member);
    const dir = await reach(dirOf(primary), agent.account.user);
    // Standbys are not recloned, and the former data of a reclone are about to be deleted.
    const recloned = Object.values(members).filter(({ role }) => role !== 'standby');
    const beside = (await foldersBeside(recloned.map((one) => dirOf(one.name))))
      .filter((other) => !/\.(aside-\d+|pgorbit-\w+)$/.test(other))
      .map((other) => join(dirname(dir), basename(other)));
    const ranges = await agent.account.run(planCompaction, { dir, beside }, { signal });
    const copy = agent.volumes.measured(name!)?.members.find((one) => one.name === primary);
    let rewritten = 0;
    for (const range of ranges) {
      if (
        rewritten > 0 &&
        rewritten + range.bytes > Math.min(LARGEST_PART, (copy?.logical ?? 0) * PART)
      )
        break;
      signal.throwIfAborted();
      requireReclonable(agent, group);
      // The reclones need room, too.
      const space = await readSpace(volume.path);
      const { level } = judgeSpace({
        ...space,
        free: space.free - range.bytes - space.total / 50,
        ballast: 0,
      });
      if (level !== 'ok' && level !== 'warn') {
        if (rewritten > 0) break;
        throw refusal(
          group,
          'its volume has too little room',
          '`pgorbit volume grow`, or remove a branch or a replica',
        );
      }
      await agent.account.run(rewriteRange, range, { signal });
      rewritten += range.bytes;
    }
    if (rewritten > 0)
      agent.tell({
        level: 'info',
        kind: 'compacted',
        group,
        message: `${formatBytes(rewritten)} of ${primary} were rewritten; their old extents are freed when all replicas are recloned`,
      });
    return { rewritten, left: ranges.reduce((sum, { bytes }) => sum + bytes, -rewritten) };
  } finally {
    running.delete(group);
  }
}

/** For `compact: true`. The reclones of a round wait for this, but not for its success. */
export async function compactBeforeReclones(
  agent: CompactionNeeds,
  signal: AbortSignal,
): Promise<void> {
  for (const group of agent.view.groups.keys()) {
    const context = agent.decider.contextOf(group);
    if (!context?.input.usage?.compactsFirst || !isRecloneDue(context)) continue;
    await compactPart(agent, group, signal).finally(() => agent.volumes.noteCompaction(group));
  }
}
