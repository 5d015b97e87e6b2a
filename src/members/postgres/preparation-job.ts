/** What every job of a restore in place has to know about its member. */
import { join } from 'node:path';
import type { Engine } from '../../engine/find.ts';
import type { PreparationJob } from '../../jobs/restore/prepare.ts';
import { isArchiveSlot } from '../../model/backups.ts';
import type { MemberBase } from '../base.ts';
import type { MemberEnvironment } from '../orders.ts';
import { hasReplaced } from '../../model/restore.ts';
import { recloneNeeds, requireRoom, withoutFollowers } from '../../model/space.ts';
import { walRootOf } from '../../model/storage.ts';

/** The engine and the system identifier of the data that a restore prepares. */
export async function systemToPrepare({
  orders,
  place,
  environment,
}: MemberBase<MemberEnvironment>): Promise<{ engine: Engine; systemIdentifier: string }> {
  const { wanted, home = '' } = orders.restore ?? {};
  const system = wanted?.source.kind === 'kept' ? wanted.source.system : undefined;
  return system === undefined
    ? { engine: orders.engine, systemIdentifier: orders.systemIdentifier ?? '' }
    : {
        engine: await environment.machine.formerEngine(
          system.engine,
          { home, cluster: place.cluster, host: place.host },
          orders.spec,
        ),
        systemIdentifier: system.systemIdentifier,
      };
}

export async function preparationJob(
  member: MemberBase<MemberEnvironment>,
): Promise<Omit<PreparationJob, 'source' | 'dir' | 'timeline'>> {
  const { place, orders, environment, storage } = member;
  return {
    home: orders.restore?.home ?? '',
    cluster: place.cluster,
    group: place.group,
    logFile: join(place.homeDir, 'log', 'restore.log'),
    ...(await systemToPrepare(member)),
    walRoot: walRootOf(orders.spec, place.member),
    followers: storage.followerDisks(),
    hasAside: hasReplaced(orders.record),
    secrets: environment.secrets,
    archiveSlots: ('slots' in orders.goal ? (orders.goal.slots ?? []) : []).filter(isArchiveSlot),
  };
}

/**
 * Checks the other members' disks against the restored data, before these replace the present ones.
 * Only the replay's own disk is watched meanwhile, and a replay can outgrow its estimate, as with
 * CREATE DATABASE … STRATEGY FILE_COPY.
 * @throws `volume-full`
 */
export async function requireRoomForCopies(
  { storage, environment: { machine, account } }: MemberBase<MemberEnvironment>,
  { dir, hasAside }: PreparationJob,
  signal: AbortSignal,
): Promise<void> {
  if (storage.followerDisks().length === 0) return;
  const folders = { dataDir: join(dir, 'data'), logs: [], asides: [] };
  const { tables = 0 } = (await machine.diskUsage(account, folders, signal)) ?? {};
  const followers = storage.followerDisks();
  // This measurement is newer than the report of a member on the same disk.
  const own = { disk: (await storage.restoreDisks()).disk, dataBytes: 0 };
  const copies = followers.flatMap((one) => recloneNeeds(one, tables));
  requireRoom('reclone', [own, ...copies], { hasAside, otherwise: withoutFollowers(followers) });
}
