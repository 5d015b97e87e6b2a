/**
 * Carries out one step. Every step can be repeated: if it is interrupted, the next round of the
 * member's loop recognizes what the step has left behind.
 */
import { join } from 'node:path';
import { PgorbitError } from '../../system/errors.ts';
import { traitsOf } from '../../model/storage.ts';
import { covers } from '../../decide/group/context.ts';
import { withSettings } from '../../engine/accounts.ts';
import { isAway } from '../../engine/sql.ts';
import type { Endpoint } from '../../model/record.ts';
import { requireSource } from '../require-source.ts';
import { holdsStop } from './losses.ts';
import type { Member } from './member.ts';
import type { Step } from './next-step.ts';
import { requireCopyAllowed } from './require-copy.ts';
import { attach, type AttachTimes } from './steps/attach.ts';
import { attachByCopy } from './steps/attach-copy.ts';
import { attachByReuse } from './steps/attach-reuse.ts';
import { attachBySnapshot } from './steps/attach-snapshot.ts';
import { checkpoint } from './steps/checkpoint.ts';
import { createSystem } from './steps/create.ts';
import { switchData } from './steps/restore.ts';
import { rewindMember } from './steps/rewind.ts';
import { start } from './steps/start.ts';
import { stopServer } from './steps/stop.ts';
import { promoteOnImage, takeImage } from './steps/take-image.ts';
import { takeOverElected } from './steps/take-over-elected.ts';
import { takeOver } from './steps/take-over.ts';
import { install, installViews } from './views/install.ts';
import { ifRuntimeDamaged } from './runtime.ts';
import { dropSlot } from './slots.ts';
import { supersededSlots } from './user-slots.ts';
import { remoteTlsTo } from '../orders.ts';

export interface Attached extends AttachTimes {
  /** When the copy of the data was complete, according to the member's clock. */
  at: number;
}

/**
 * @returns how long an attach took, to be reported once the member streams; null after any other
 * step
 */
export async function perform(
  member: Member,
  step: Exclude<Step, { do: 'promise' }>,
  signal: AbortSignal,
): Promise<Attached | null> {
  const { orders, environment } = member;
  const { image } = member.storage;
  switch (step.do) {
    case 'nothing':
      return null;
    case 'initdb':
      await createSystem(member, orders.record.incarnation, signal);
      return null;
    case 'set-up-accounts':
      for (const { role, settings } of withSettings(
        environment.secrets,
        member.observer.settings.value?.sessionSettings ?? [],
      ))
        member.tell({
          level: 'warning',
          kind: 'setting-put-back',
          message: `reset the settings that ALTER ROLE had given to pgorbit's role ${role}: ${settings.join(', ')}`,
        });
      // The superuser of a lost cluster does not keep its password.
      await member
        .sql()
        .setUpAccounts(environment.secrets, orders.goal.kind !== 'create' || !image);
      if (environment.secrets.adoption !== undefined) await installForRouters(member);
      // Coordinators need their SQL objects at once. agent/host/upkeep.ts retries and reports failures.
      if (orders.goal.kind === 'create' && (orders.spec.sharding || orders.spec.isDatanode))
        await installViews(
          (database) => member.connections.toSelf(database),
          new Set(),
          orders.spec,
        );
      member.observer.settings.forget();
      return null;
    case 'attach': {
      if (orders.goal.kind !== 'follow')
        throw new PgorbitError(
          'internal',
          `${member.place.member} attaches without a goal to follow`,
        );
      const order = {
        goal: orders.goal,
        incarnation: orders.record.incarnation,
        term: orders.term,
        checkpoint: orders.spec.checkpoint,
        rate: orders.spec.members[member.place.member]?.rate ?? null,
      };
      await requireCopyAllowed(member);
      if (orders.record.reinit !== undefined) await replaceDamagedRuntime(member);
      if (image && !orders.ceph?.leads)
        return { ...(await attachBySnapshot(member, image, order, signal)), at: member.now() };
      const cloner = member.storage.clonerOf(orders.goal.base ?? orders.goal.upstream);
      const cloned = cloner === null ? null : await attach(member, cloner, order, signal);
      const times =
        cloned ??
        (await attachByReuse(member, order, signal)) ??
        (await attachByCopy(member, order, signal));
      return { ...times, at: member.now() };
    }
    case 'rewind':
      await member.wal.requireMounted();
      await rewindMember(member, signal);
      return null;
    case 'set-aside':
      await member.wal.requireMounted();
      await requireSource(member.orders, (upstream) => answers(member, upstream));
      if (await hasOwnData(member)) await requireCopyAllowed(member);
      signal.throwIfAborted();
      await setAside(member);
      return null;
    case 'start':
      member.nowDoing('starting');
      await holdAtLogger(member);
      if (await isStillVerified(member, signal)) await start(member, step.as);
      return null;
    case 'stop': {
      if (await holdsStop(member, signal)) return null;
      member.nowDoing(step.mode === 'smart' ? 'waiting for its sessions to end' : 'stopping');
      if (step.astray) await noteAstray(member);
      else if (step.mode === 'fast') noteOwnShutdown(member);
      // An adopted server's exit is noticed with a delay. Wait for it, or the step would repeat.
      if (await stopServer(member, step.mode, signal)) await member.server.postmaster?.exited;
      return null;
    }
    case 'configure':
      await holdAtLogger(member);
      await member.configurator.reload();
      return null;
    case 'sync-slots': {
      for (const slot of supersededSlots(member.observation, orders))
        await dropSlot(member.sql(), slot);
      const wanted = 'slots' in orders.goal ? (orders.goal.slots ?? []) : [];
      for (const slot of await member.sql().syncSlots(wanted))
        member.tell({
          level: 'warning',
          kind: 'slot-invalidated',
          message: `${member.place.member}: PostgreSQL has invalidated the slot ${slot}, which was behind by more than max_slot_wal_keep_size; it is created again, but the WAL that it kept may be gone`,
        });
      return null;
    }
    case 'mark-term':
      await member.folder.markTerm(orders.term);
      return null;
    case 'checkpoint':
      await checkpoint(member, signal);
      return null;
    case 'take-image':
      if (image) await takeImage(member, image, signal);
      return null;
    case 'take-over': {
      if (image) return promoteOnImage(member, signal).then(() => null);
      if (orders.goal.kind !== 'promote')
        throw new PgorbitError(
          'internal',
          `${member.place.member} takes over without the goal to do so`,
        );
      // PostgreSQL drops these slots during the promotion.
      const incomplete = member.observation?.logicalSlots.filter(({ lasts }) => !lasts) ?? [];
      const sequence = traitsOf(member.place).readsLeftWal ? takeOver : takeOverElected;
      await sequence(member, orders.goal, orders.term, signal);
      if (incomplete.length > 0)
        member.tell({
          level: 'warning',
          kind: 'logical-slots',
          message: `${member.place.member} had no complete copy of the logical slots ${incomplete.map(({ name }) => name).join(', ')}, which are lost: set up their consumers again`,
        });
      return null;
    }
    case 'switch-data':
      await member.wal.requireMounted();
      await replaceDamagedRuntime(member);
      if (orders.goal.kind === 'restore') await switchData(member, orders.goal, signal);
      return null;
    case 'remove':
      member.nowDoing('removing its files');
      if (member.server.postmaster !== null)
        throw new PgorbitError('internal', `${member.place.member} still runs: its files stay`);
      await member.wal.idle();
      await member.storage.remove();
      await environment.machine.removeHome(member.place);
      member.memory.noteRemoval();
      return null;
  }
}

/** After an adoption, the routers' clients wait for these views. The upkeep reports failures. */
async function installForRouters({ connections, environment }: Member): Promise<void> {
  const sql = connections.toSelf();
  try {
    await sql.query('set synchronous_commit = local');
    await install(sql, 'postgres');
  } catch (error) {
    environment.log.debug({ err: error }, 'the views are installed later');
  } finally {
    await sql.close();
  }
}

/** False if the member's folder has at most an unfinished copy, which only takes space. */
async function hasOwnData({ folder }: Member): Promise<boolean> {
  const holding = await folder.holding();
  return holding.kind === 'data' && holding.marker.incarnation > 0;
}

async function setAside(member: Member): Promise<void> {
  const { place, orders, storage } = member;
  const holding = await member.folder.holding();
  // The new data can't use the link's folder: the old ones need its WAL until they are dropped.
  const link =
    holding.kind === 'data' && member.wal.folder === null
      ? await member.data.walLink().catch(() => null)
      : null;
  const { kept } = orders.record;
  const before = kept && (await storage.kept());
  await storage.setAside(kept);
  const folder = before && (await storage.kept()).find((one) => !before.includes(one));
  const { machine, account, log } = member.environment;
  // On a network volume they are an image on the storage host.
  if (folder && place.storage !== 'network')
    await machine
      .isolateKept(account, join(folder, 'data'))
      .catch((err: unknown) => log.warn({ err }, 'the kept data could not be isolated'));
  if (kept?.unlessRewound && folder)
    member.tell({
      level: 'error',
      kind: 'wal-lost',
      message: `${place.member}: ${kept.message}; they are kept in ${folder}, and it gets a new copy`,
    });
  if (link !== null)
    member.tell({
      level: 'warning',
      kind: 'member-reinitialize',
      message: `pg_wal of ${place.member} was a link to ${link}, which keeps the old WAL; the new pg_wal is inside the data directory, and can be moved after \`pgorbit stop ${place.member}\``,
    });
  if (holding.kind === 'data' && holding.marker.incarnation === orders.record.incarnation)
    member.tell({
      level: 'warning',
      kind: 'member-reinitialize',
      message: `the data of ${place.member} have been deleted; reinitializing it`,
    });
}

/** What the file has said concerns data that the member no longer has. */
async function replaceDamagedRuntime({ environment: { machine }, place }: Member): Promise<void> {
  await machine.readRuntime(place.homeDir).catch(async (error: unknown) => {
    await machine.writeRuntime(
      place.homeDir,
      ifRuntimeDamaged({ restarts: 0, incarnation: 0 })(error),
    );
  });
}

/**
 * Creates this member's slot if its upstream is a logger. A logger has no such slot after it was
 * reinitialized, or if the member has not followed it before.
 */
async function holdAtLogger({ orders, environment }: Member): Promise<void> {
  const { goal } = orders;
  const { replication } = environment.secrets;
  if (goal.kind === 'follow' && goal.makesSlot === true)
    await environment.machine.makeLoggerSlot(
      goal.upstream,
      goal.slot,
      replication,
      remoteTlsTo(orders, goal.upstream),
    );
}

/** False if the data of a primary were replaced by earlier ones after the agent had verified them. */
async function isStillVerified(member: Member, signal: AbortSignal): Promise<boolean> {
  const { goal } = member.orders;
  const { verified } = member.memory;
  if (goal.kind !== 'primary' || !goal.verify) return true;
  if (verified !== null && covers(await member.data.walEnd(null, signal), verified)) return true;
  member.memory.forgetVerified();
  return false;
}

/** A primary that this agent shuts down may start again in the same term without an election. */
function noteOwnShutdown({ observation, orders, memory }: Member): void {
  if (
    observation?.inRecovery === false &&
    observation.lsn !== null &&
    orders.goal.kind !== 'promise'
  )
    memory.noteVerified(orders.term, { timeline: observation.timeline, lsn: observation.lsn });
}

/** Records that the data are unusable, because the server accepted writes instead of following. */
async function noteAstray({ environment: { machine }, place, orders }: Member): Promise<void> {
  const runtime = await machine.readRuntime(place.homeDir).catch(ifRuntimeDamaged(orders.record));
  await machine.writeRuntime(place.homeDir, { ...runtime, astray: orders.record.incarnation });
}

async function answers(member: Member, server: Endpoint): Promise<boolean> {
  const session = member.connections.to(server);
  try {
    await session.isInRecovery();
    return true;
  } catch (error) {
    return !isAway(error);
  } finally {
    await session.close();
  }
}
