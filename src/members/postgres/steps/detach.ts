/**
 * Detaches a member, usually a standby, from its group permanently. The member replays the WAL that
 * it has received, accepts writes on a timeline of its own, and gets the marker file of another
 * cluster. This works without any other member, because the rest of the group may be lost.
 */
import { dropLogicalSlotsTask, urgeTask } from '../../../backup/copy/promote.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { writeMarker } from '../../../volume/marker.ts';
import { parseLsn } from '../../../system/lsn.ts';
import type { Member } from '../member.ts';
import type { Account } from '../../../model/spec.ts';
import { setPassword } from '../../../engine/accounts.ts';
import { detachmentFrom, writeDetachment } from '../detachment.ts';
import type { ClusterRef, Detachment } from '../../../model/report.ts';
import type { ArchivedEnd, WalPosition } from '../../../model/position.ts';
import { examine } from '../examine.ts';
import { replayedBy } from '../recovery-point.ts';
import { cutOff, WITHOUT_WORKERS, wouldAct } from './cut-off.ts';
import { cutUpstream } from './promise.ts';
import { notePromotion, promote } from './promote.ts';
import { positionOfStandby, replayTo } from './replay.ts';
import { startServer } from './start.ts';
import { stopServer } from './stop.ts';

const POLL_MS = 20;
/** How long a standby may take to answer after its start. It may have much WAL to replay. */
const START_MS = 600_000;
/** These settings are turned off, because an archive usually belongs to a single cluster. */
const ARCHIVE = ['archive_command', 'archive_library'];

export interface DetachWish {
  /** Whether the new cluster is a copy beside its source, and must not act on other systems. */
  cutsOff?: boolean;
  /** The member is promoted only if it has these transactions. */
  archived?: readonly ArchivedEnd[];
}

export interface DetachOptions extends DetachWish {
  /** The cluster that the data will belong to. */
  owner: ClusterRef;
  /** Whether the group's record names this member as the primary. */
  primary: boolean;
  /** The replication account of the new cluster. */
  replication: Account;
}

/**
 * Detaches a member. Afterwards its data are those of a cleanly stopped primary of the cluster
 * `owner`, and `detached.json` records this. Nothing else may run the member at the same time. An
 * interrupted detachment can be repeated and continues from where it was.
 * @throws `unsafe` if the data are incomplete, or accepted writes although the member is not the
 * primary; `not-ours` if they belong to another cluster; and the errors of the server
 */
export async function detach(
  member: Member,
  { owner, cutsOff = false, archived = [], primary, replication }: DetachOptions,
  signal: AbortSignal,
): Promise<Detachment> {
  const { place, orders } = member;
  const earlier = await detachmentFrom(place);
  if (earlier !== null) refuseBehind(member, earlier.point, archived);
  if (earlier?.done) return earlier;
  const holding = await member.folder.holding();
  if (holding.kind !== 'data' || holding.marker.incarnation === 0) {
    throw new PgorbitError(
      'unsafe',
      `${place.member} has no complete copy of the data: it can't be promoted`,
      { hint: '`pgorbit status` shows how far it is' },
    );
  }
  const settings = {
    ...orders.spec.settings,
    ...Object.fromEntries(
      ARCHIVE.filter((name) => orders.spec.settings[name] !== undefined).map((name) => [name, '']),
    ),
    // The remaining replay must not wait for queries.
    max_standby_archive_delay: '0',
    max_standby_streaming_delay: '0',
  };
  // The configuration for this goal has no upstream.
  member.obey({
    ...orders,
    goal: { kind: 'promise' },
    spec: { ...orders.spec, settings },
    leaves: true,
  });
  // The data do not belong to a new cluster yet, so this attempt may name a different owner than an
  // earlier attempt that was interrupted.
  let detached = earlier === null ? null : { ...earlier, owner };
  await member.server.adopt();
  if (detached === null) await stepDown(member, primary, signal);
  // The earlier attempt may have left it with other settings than this one needs.
  else if (member.server.postmaster !== null) await stopped(member, signal);
  if (await serves(member, cutsOff ? WITHOUT_WORKERS : {}, signal)) {
    member.nowDoing('disconnecting from its upstream');
    await cutUpstream(member, member.orders.goal, signal);
    await member.sql().resumeReplay();
    member.nowDoing('replaying');
    await replayTo(member, parseLsn((await positionOfStandby(member, signal)).lsn), signal);
    detached = { owner, point: (await replayedBy(member.sql())).point, done: false };
    refuseBehind(member, detached.point, archived);
    await writeDetachment(place.homeDir, detached);
    member.nowDoing('promoting');
    if (cutsOff && (await wouldAct(member))) await promoteWithoutWorkers(member, signal);
    else {
      await notePromotion(member);
      await promote(member, signal);
    }
  } else if (detached !== null) await writeDetachment(place.homeDir, detached);
  if (detached === null)
    throw new PgorbitError(
      'unsafe',
      `${place.member} accepts writes already, although it was not promoted for this detachment`,
      { hint: '`pgorbit status`' },
    );
  await member.sql().syncSlots([]);
  // No standby is connected that could confirm a commit.
  await member.sql().query('set synchronous_commit = local');
  await setPassword(member.sql(), replication);
  if (cutsOff) {
    detached = { ...detached, cutOff: { ...earlier?.cutOff, ...(await cutOff(member)) } };
    await writeDetachment(place.homeDir, detached);
  }
  await member.sql().checkpoint();
  await stopped(member);
  await writeMarker(place.dir, {
    ...holding.marker,
    ...detached.owner,
    incarnation: 1,
    term: 0,
    systemIdentifier: holding.marker.systemIdentifier ?? orders.systemIdentifier,
  });
  await writeDetachment(place.homeDir, { ...detached, done: true });
  return { ...detached, done: true };
}

/** What an earlier timeline has beyond its fork was given up by that promotion, not by this one. */
function refuseBehind(
  { place, orders }: Member,
  own: WalPosition,
  archived: readonly ArchivedEnd[],
): void {
  const later = archived.find(
    ({ systemIdentifier, timeline, lsn }) =>
      systemIdentifier === orders.systemIdentifier &&
      (timeline === own.timeline ? parseLsn(lsn) > parseLsn(own.lsn) : timeline > own.timeline),
  );
  if (later !== undefined)
    throw new PgorbitError(
      'unsafe',
      `the archive has later transactions than ${place.member}: they end at ${later.lsn} of timeline ${later.timeline}, and its WAL at ${own.lsn} of timeline ${own.timeline}`,
      {
        hint: "to keep them, stop this machine with `pgorbit down`, which can't reach the lost ones, and run `pgorbit restore --manifest FILE --take-over` in another PGORBIT_HOME or on another machine; to go on without them, add --accept-loss",
      },
    );
}

/**
 * Makes the data of a primary those of a standby, so that the promotion begins a new timeline. If
 * the server stayed on the old timeline, members of the old group that come back would mistake its
 * WAL for their own.
 * @throws `unsafe` if the data accepted writes although the member is not the primary
 */
async function stepDown(member: Member, primary: boolean, signal: AbortSignal): Promise<void> {
  if ((await examine(member)).data?.standbySignal !== false) return;
  if (!primary) {
    throw new PgorbitError(
      'unsafe',
      `${member.place.member} has the data of an earlier primary: they may contain unacknowledged commits and lack acknowledged ones`,
      { hint: 'promote another surviving member' },
    );
  }
  member.nowDoing('stopping');
  await stopped(member, signal);
  await member.configurator.becomeStandby();
}

/** The server is restarted, and then accepts no connections until it is promoted. */
async function promoteWithoutWorkers(member: Member, signal: AbortSignal): Promise<void> {
  const { place, server, environment } = member;
  const { account, machine } = environment;
  await stopped(member, signal);
  const dataDir = await machine.reach(place.dataDir, account.user);
  await account.run(dropLogicalSlotsTask, { dataDir });
  await startServer(member, 'standby', undefined, WITHOUT_WORKERS);
  await notePromotion(member);
  for (; server.postmaster !== null; await member.sleep(POLL_MS, signal))
    if (await account.run(urgeTask, { dataDir, pid: server.postmaster.id.pid })) return;
  throw new PgorbitError('postgres-failed', `${place.member} has ended during its promotion`, {
    hint: `pgorbit logs ${place.member}`,
  });
}

async function stopped(member: Member, signal?: AbortSignal): Promise<void> {
  if (!(await stopServer(member, 'fast', signal)))
    throw new PgorbitError('timed-out', `${member.place.member} does not stop`, {
      hint: `pgorbit logs ${member.place.member}`,
    });
}

/**
 * Starts the server if it is not running, and waits until it answers. A server that was already
 * running may be shutting down, because the agent had stopped it shortly before.
 * @param ofPrimary the settings with which it is started if it has been promoted
 * @returns whether the server is in recovery
 */
async function serves(
  member: Member,
  ofPrimary: Record<string, string>,
  signal: AbortSignal,
): Promise<boolean> {
  const started = member.now();
  await member.server.adopt();
  const found = member.server.postmaster;
  for (;;) {
    signal.throwIfAborted();
    if (member.server.postmaster === null) {
      const isPromoted = (await examine(member)).data?.standbySignal === false;
      if (isPromoted) await startServer(member, 'primary', undefined, ofPrimary);
      else await startServer(member, 'standby');
    }
    try {
      return (await member.observer.ask()).inRecovery;
    } catch (error) {
      const ended = member.server.postmaster === null && found === null;
      if (ended || member.now() - started > START_MS) throw error;
      await member.sleep(POLL_MS, signal);
    }
  }
}
