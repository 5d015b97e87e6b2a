/**
 * Starts a member's server. If changed settings prevent it from starting, it is started with their
 * former values.
 */
import type { Postmaster } from '../../../engine/postmaster.ts';
import { traitsOf } from '../../../model/storage.ts';
import { toReport } from '../../../system/errors.ts';
import { refuseFenced } from '../../../volume/fencemark.ts';
import { writeAddress } from '../credentials.ts';
import { formerSettings } from '../former-settings.ts';
import { refuseOutdated, refuseUnleased } from '../may-write.ts';
import type { Member } from '../member.ts';
import { ownTablespaces, placeTablespaces } from '../tablespaces.ts';
import { stopServer } from './stop.ts';
import type { RefusedSettings } from '../../../contract/member-files.ts';
import { settingsIn } from '../../../engine/config.ts';
import { needsCollector } from '../../../engine/settings.ts';

const COLLECTOR = 'logging_collector';

/** @throws `fenced`, `locked`, `unsafe`, and the errors of startPostgres() */
export async function start(member: Member, as: 'primary' | 'standby'): Promise<void> {
  const { orders, place } = member;
  // A crash directly after a promotion leaves restore_command pointing at the predecessor, whose
  // WAL may have diverged since.
  const takesOver = orders.goal.kind === 'promote' && traitsOf(place).readsLeftWal;
  if (takesOver && !(await member.folder.look()).standbySignal)
    await member.storage.releaseLeftWal();
  if (needsCollector(orders.spec.logs?.format))
    await member.environment.machine.collectorEnded(place.dataDir);
  const failure = await member.server.log.failedStart();
  if (failure !== null && !(await placeTablespaces(member))) {
    const refused = await refusedFor(member, as, failure.error);
    if (refused !== undefined || as === 'primary' || !failure.inReplay)
      return startServer(member, as, refused);
    // The last start has only seemed to succeed. The next attempt starts the server again.
    member.server.failsInReplay = true;
    throw failure.error;
  }
  try {
    await startServer(member, as);
  } catch (error) {
    const refused = await refusedFor(member, as, error);
    if (refused === undefined) throw error;
    await startServer(member, as, refused);
  }
}

/** The former settings to start with after this failure; undefined if they would not help. */
async function refusedFor(
  member: Member,
  as: 'primary' | 'standby',
  failure: unknown,
): Promise<RefusedSettings | undefined> {
  const { former = {} } = await member.environment.machine.readRuntime(member.place.homeDir);
  const { control } = await member.folder.look();
  const why = toReport(failure);
  const limits = as === 'standby' && 'limits' in control ? control.limits : null;
  const settings = formerSettings(why, former, limits);
  return settings === null ? undefined : { settings, why: why.message };
}

/**
 * Starts the server. The order of the steps matters, because a new primary may be fencing this
 * folder at the same time: open the cgroup, take the lock, check that the folder is not fenced,
 * start the server, and check again.
 * @param refused the former settings to start with, and why the new ones were refused
 * @param settings these override all configuration files
 * @throws `fenced`, `locked`, `unsafe`, and the errors of startPostgres()
 */
export async function startServer(
  member: Member,
  as: 'primary' | 'standby',
  refused?: RefusedSettings,
  settings = refused?.settings ?? {},
): Promise<void> {
  const { place, environment, orders, server, folder, configurator } = member;
  const { machine } = environment;
  await member.wal.place();
  await folder.prepareHome();
  const listen = [...(orders.ips?.[orders.record.address] ?? [orders.record.address])];
  await writeAddress(member, listen);
  await placeTablespaces(member);
  const logFrom = await machine.logSize(place.logFile);
  if (as === 'standby') {
    await ownTablespaces(member);
    await member.data.syncReservations();
  }
  const standby = as === 'standby';
  const configured = await configurator.write(standby, orders.goal, standby);
  const cgroup = await machine.openCgroup(place.cgroupOf(place.member));
  const me = await machine.lockOwner(place.host, machine.pid, orders.term);
  await machine.acquireLock(place.dir, me);
  let postmaster: Postmaster;
  try {
    if (as === 'primary') await refuseFenced(place.dir, orders.term, machine.readFenced);
    refuseUnleased(member, as, orders.goal);
    const holding = await folder.holding();
    const incarnation = holding.kind === 'data' ? holding.marker.incarnation : 0;
    const {
      former = {},
      refused: _,
      astray: __,
      ...kept
    } = await machine.readRuntime(place.homeDir);
    await machine.writeRuntime(place.homeDir, {
      ...kept,
      restarts: orders.record.restarts,
      incarnation,
      former,
      standby: as === 'standby',
      ...(refused === undefined ? {} : { refused }),
    });
    refuseOutdated(member, incarnation);
    postmaster = await machine.startPostgres({
      engine: orders.engine,
      dataDir: place.dataDir,
      port: orders.record.port,
      listen,
      socketDir: place.socketDir,
      logFile: place.logFile,
      account: environment.account,
      cgroup,
      settings,
      hasCollector:
        (refused?.settings[COLLECTOR] ?? settingsIn(configured).get(COLLECTOR)) === 'on',
      ...(as === 'primary' && { onLaunch: (one) => member.guard.launched(one) }),
    });
  } catch (error) {
    server.noteFailedStart();
    await machine.releaseLock(place.dir, me);
    throw error;
  }
  server.noteStart(postmaster, orders.record.port, logFrom);
  if (refused !== undefined)
    member.observer.problems.startedWithFormerSettings(place.member, refused);
  await machine.transferLock(
    place.dir,
    me,
    await machine.lockOwner(place.host, postmaster.id.pid, orders.term),
  );
  try {
    if (as === 'primary') await refuseFenced(place.dir, orders.term, machine.readFenced);
    refuseUnleased(member, as, orders.goal);
  } catch (error) {
    await stopServer(member, 'immediate');
    throw error;
  }
  configurator.noteLoaded(configured, orders.record.reloads);
}
