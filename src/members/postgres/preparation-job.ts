/** What every job of a restore in place has to know about its member. */
import { join } from 'node:path';
import type { Engine } from '../../engine/find.ts';
import type { PreparationJob } from '../../jobs/restore/prepare.ts';
import { isArchiveSlot } from '../../model/backups.ts';
import type { MemberBase } from '../base.ts';
import type { MemberEnvironment } from '../orders.ts';
import { hasReplaced } from '../../model/restore.ts';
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
