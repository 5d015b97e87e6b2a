/**
 * What a major upgrade and its rollback add to a restore in place (restore.ts): the data that the
 * group gets belong to another database system, and need another engine.
 */
import type { GroupRecord, WalPosition } from '../../model/record.ts';
import type { Restore } from '../../model/restore.ts';
import type { DatabaseSystem } from '../../model/upgrade.ts';
import { same } from '../../system/same.ts';
import { archiveSuccessor } from './archive.ts';
import { covers, type Context } from './context.ts';
import { noNews } from './news.ts';
import { newestTimeline } from './timelines.ts';
import { followersAtSwitch } from './upgrade-followers.ts';

/** How long the primary's agent may be silent while clients wait. A failover can follow then. */
const SILENT_MS = 10_000;
/** How long the switch waits for the primary's checkpoint, and for voters that do not stream. */
const READY_MS = 600_000;
const VOTERS_MS = 60_000;
/** How long the voters get to replay the last WAL. Without it, they need a base backup. */
const REPLAY_MS = 10_000;

/** Why an upgrade has to be given up before its switch; null if it can go on. */
export function whyUpgradeFails(
  context: Context,
  { source, member, step }: Restore,
): string | null {
  if (source.kind !== 'upgrade') return null;
  if (context.record.primary !== member) return `${member} has ceased to be the primary`;
  if (step !== 'stop') return null;
  if (context.absence(member) > Math.max(SILENT_MS, 2 * context.spec.electionTimeoutMs))
    return `the agent of ${context.member(member).host} does not report`;
  const { reached, cleanStop } = context.report(member) ?? {};
  return reached === 'stop' && cleanStop === false ? `${member} did not shut down cleanly` : null;
}

/**
 * Whether the primary can be stopped. After its checkpoint the shutdown is short, and without its
 * voters the new system could not commit.
 * @returns a reason if the upgrade has waited too long
 */
export function mayStop(context: Context, { id, member }: Restore): boolean | string {
  const absent = context.record.voters.find(
    (name) => name !== member && context.report(name)?.streamingFrom == null,
  );
  if (context.heldFor(`voters:${id}`, absent !== undefined) > VOTERS_MS)
    return noNews(context, absent ?? null) ?? `${absent} does not stream`;
  if (context.heldFor(`checkpoint:${id}`, true) > READY_MS)
    return `${member} does not complete a checkpoint`;
  return absent === undefined && context.report(member)?.reached === 'checkpoint';
}

/** Whether the replicas that vote have replayed the old system to its end, or have had their time. */
export function haveReplayed(context: Context, { id, member }: Restore, end: WalPosition): boolean {
  const lags = (name: string): boolean => {
    const { timeline = null, lsn = null } = context.report(name) ?? {};
    return timeline === null || lsn === null || !covers({ timeline, lsn }, end);
  };
  const isAwaited = context.record.voters
    .filter((name) => name !== member && context.member(name).role === 'replica')
    .some(lags);
  return context.heldFor(`replay:${id}`, isAwaited) > REPLAY_MS || !isAwaited;
}

/** The group's database system, as it is remembered when another one replaces it. */
function presentSystem({ record, input }: Context, { prepared }: Restore): DatabaseSystem {
  const engine = record.engine ?? input.engine;
  if (engine === undefined || record.systemIdentifier === null)
    throw new Error(`the engine of group ${record.group} is not known`);
  const version = engine.version ?? Number.parseInt(prepared?.upgrade?.from ?? '', 10);
  return {
    systemIdentifier: record.systemIdentifier,
    engine: { ...engine, version },
    timeline: newestTimeline(record, input.seen),
  };
}

/**
 * Gives the record the database system of the restore's data.
 * @returns the system that is given up; null if the restore keeps it
 */
export function changeSystem(
  context: Context,
  restore: Restore,
  number: number,
  end: WalPosition | null,
): DatabaseSystem | null {
  const { source, prepared } = restore;
  if (source.kind === 'kept' && source.system !== undefined) {
    const former = presentSystem(context, restore);
    const { upgraded: _, ...record } = context.record;
    const { systemIdentifier, engine } = source.system;
    context.record = { ...record, systemIdentifier, engine, timelines: [] };
    archiveSuccessor(context, {
      from: former.systemIdentifier,
      to: systemIdentifier,
      end,
      start: null,
    });
    return former;
  }
  const { systemIdentifier, newEnd } = prepared?.upgrade ?? {};
  if (source.kind !== 'upgrade') return null;
  if (systemIdentifier === undefined || newEnd === undefined || end === null)
    throw new Error(`the upgrade of group ${context.record.group} is not complete`);
  const former = presentSystem(context, restore);
  const old = { systemIdentifier: former.systemIdentifier, ...end };
  const upgraded: GroupRecord['upgraded'] = {
    number,
    old,
    former,
    newEnd,
    unfinished: true,
    ...followersAtSwitch(context, restore.member),
  };
  context.change({ systemIdentifier, engine: source.engine, timelines: [], upgraded });
  archiveSuccessor(context, {
    from: former.systemIdentifier,
    to: systemIdentifier,
    end,
    start: newEnd,
  });
  return former;
}

/** The rule by which the manifest says again which engine the group has. */
export function engineInManifest(context: Context): boolean {
  const { engine, ...record } = context.record;
  if (engine === undefined || !same(engine, context.input.engine)) return false;
  context.record = record;
  return true;
}
