/**
 * Rewinds a member's data, instead of replacing them by a new copy. Changes that the member made
 * after the timelines had forked are undone.
 */
import { watchSource } from '../../../engine/rewind/source.ts';
import { PgorbitError, toReport } from '../../../system/errors.ts';
import { displayName } from '../../../decide/group/goals.ts';
import { keeps, orStartAfresh } from '../../../model/repair.ts';
import type { Member } from '../member.ts';
import { ownTablespaces } from '../tablespaces.ts';
import { hasReplaced } from '../../../model/restore.ts';
import { disksOf, waitForRoom } from '../../../model/space.ts';

/**
 * A rewind usually follows a promotion. It begins after this time, so that the first commits on the
 * new primary do not compete with it for the processor and the disk.
 */
const SPARE_MS = 100;
/** One death of an agent may have any cause. After this many, the rewind counts as failed. */
const MOST_DEATHS = 3;

const countOf = (commits: number): string => `${commits} ${commits === 1 ? 'commit' : 'commits'}`;

/**
 * Before the first change, the marker file is set to incarnation 0, so that the data count as
 * incomplete. If the rewind is interrupted or fails after that, or if it is not possible at all, the
 * data are set aside and the member gets a new copy.
 * @throws `host-unreachable` if the source can't be reached, and `volume-full` if the disk has no
 * room for the rewind. Nothing has been changed then.
 */
export async function rewindMember(member: Member, signal: AbortSignal): Promise<void> {
  const { place, orders } = member;
  const { machine } = member.environment;
  const { goal, record, term } = orders;
  if (goal.kind !== 'follow')
    throw new PgorbitError('internal', `${place.member} cannot be rewound without an upstream`);
  const from = goal.rewindFrom ?? goal.upstream;
  member.nowDoing(`rewinding to ${displayName(from)}`);
  await member.sleep(SPARE_MS, signal);
  signal.throwIfAborted();
  const started = member.now();
  let begun = false;
  let uncount: (() => Promise<void>) | undefined;
  const source = member.connections.to(from);
  const watched = watchSource(source);
  try {
    if (from === goal.upstream) await source.makeSlot(goal.slot);
    // Older WAL would not show all pages that have changed.
    await member.wal.use();
    await requireRoom(member, 0);
    uncount = await countAttempt(member);
    const {
      how,
      fork,
      bytes,
      files,
      from: timeline,
      discarded,
    } = await member.data.rewind({
      source: watched.ask,
      sourceName: displayName(from),
      signal,
      onProgress: ({ done, total }) =>
        member.nowDoing(
          `rewinding to ${displayName(from)}: ${Math.floor((100 * done) / Math.max(1, total))} %`,
        ),
      beforeWriting: async (growth, commits) => {
        const holding = await member.folder.holding();
        const rewinding = holding.kind === 'data' ? holding.marker.incarnation : 0;
        if (commits > 0 && keeps(record.kept, rewinding))
          throw new PgorbitError(
            'unsafe',
            `that would erase ${countOf(commits)} that ${displayName(from)} never received`,
          );
        await requireRoom(member, growth);
        await machine.writeMarker(place.dir, { ...member.folder.marker(0, term), rewinding });
        begun = true;
        await ownTablespaces(member);
      },
    });
    if (discarded !== undefined) {
      const { commits, firstMs, lastMs } = discarded;
      const isQuorum = orders.spec.commit === 'quorum';
      member.tell({
        level: isQuorum ? 'info' : 'warning',
        kind: 'commits-discarded',
        message: `${place.member}: the rewind has discarded ${countOf(commits)} that ${displayName(from)} never received, from ${fork} on timeline ${timeline} (${new Date(firstMs).toISOString()} to ${new Date(lastMs).toISOString()}); ${isQuorum ? 'the quorum had not confirmed them' : 'clients may have been told that they succeeded'}`,
      });
    }
    await member.storage.releaseLeftWal();
    await member.configurator.becomeStandby();
    await member.folder.writeMarker(record.incarnation, term);
    const what = {
      rewound: `rewound to ${fork}, ${files} files, ${(bytes / 1e6).toFixed(1)} MB`,
      cut: `the beginning of a record is cut off at ${fork}`,
      'nothing-to-do': `nothing to rewind (its WAL ends at ${fork})`,
    }[how];
    member.tell({
      level: 'info',
      kind: 'rewound',
      message: `${place.member}: ${what}, in ${((member.now() - started) / 1000).toFixed(2)} s`,
    });
  } catch (error) {
    if (signal.aborted) throw error;
    // This error says nothing about the data, so they are kept for the next attempt.
    if (!begun && watched.explains(error))
      throw new PgorbitError(
        'host-unreachable',
        `${place.member} cannot be rewound while ${displayName(from)} is unavailable: ${toReport(error).message}`,
        { cause: error },
      );
    if (!begun && ['volume-full', 'agent-failed'].includes(toReport(error).code)) throw error;
    member.memory.noteFailedRewind(record.incarnation);
    member.tell({
      level: 'warning',
      kind: 'rewind-impossible',
      message: `${place.member} can't be rewound (${toReport(error).message}): it needs a new copy`,
    });
  } finally {
    await source.close();
    await uncount?.();
  }
}

/**
 * Notes the attempt in the marker file, because an agent that dies can't note a failure.
 * @returns a function that takes the note back, if the marker still has it
 */
async function countAttempt(member: Member): Promise<() => Promise<void>> {
  const { place, folder, environment } = member;
  const { machine, log } = environment;
  const holding = await folder.holding();
  if (holding.kind !== 'data') throw new PgorbitError('unsafe', `${place.dir} has no data`);
  const { rewindsBegun = 0 } = holding.marker;
  if (rewindsBegun >= MOST_DEATHS)
    throw new PgorbitError('operation-failed', `its agent has died in ${rewindsBegun} attempts`);
  await machine.writeMarker(place.dir, { ...holding.marker, rewindsBegun: rewindsBegun + 1 });
  return async () => {
    try {
      if ((await machine.readMarker(place.dir))?.rewindsBegun !== undefined)
        await machine.writeMarker(place.dir, holding.marker);
    } catch (err) {
      log.warn({ err }, 'could not note the end of a rewind');
    }
  };
}

async function requireRoom({ storage, place, orders }: Member, dataBytes: number): Promise<void> {
  const space = await storage.space();
  if (space === null) return;
  const refusal = waitForRoom('rewind', [{ disk: disksOf(place.member, space).data, dataBytes }], {
    hasAside: hasReplaced(orders.record),
    otherwise: orStartAfresh(place.member),
  });
  if (refusal !== null) throw PgorbitError.fromReport(refusal);
}
