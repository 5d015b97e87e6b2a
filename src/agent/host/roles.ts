/**
 * How a host runs a member of each role. A new role needs one more row in ROLES. A process that
 * serves a group without being a member belongs in services.ts.
 */
import type { HostRelease } from '../../contract/release.ts';
import type { MemberEnvironment, Orders } from '../../members/orders.ts';
import type { Member } from '../../members/postgres/member.ts';
import { DetachedRunner } from '../../members/postgres/detached-runner.ts';
import type { Place } from '../../common/place.ts';
import { releaseAbsentXmins } from '../../members/postgres/absent-xmins.ts';
import { takeBackLibraries } from '../../members/postgres/bad-libraries.ts';
import { MemberRunner } from '../../members/postgres/runner.ts';
import { tendSlotCopies } from '../../members/postgres/slot-copies.ts';
import { LoggerRunner } from '../../members/logger/runner.ts';
import type { WalPosition } from '../../model/record.ts';
import type { ClusterRef, MemberReport } from '../../model/report.ts';
import type { Role, SecretsDocument } from '../../model/spec.ts';
import type { Lifecycle } from '../../system/lifecycle.ts';
import {
  holdWal,
  rehearsePromise,
  releaseArchived,
  showViews,
  tidyAfterUndo,
  type Upkeep,
} from './upkeep.ts';

/** Runs one member, whatever its role. */
interface Runner {
  start(life: Lifecycle): void;
  obey(orders: Orders): void;
  /** Omitted if the runner uses no passwords. */
  useSecrets?(secrets: SecretsDocument): void;
  /** Wakes the runner after an external change that may affect its next step. */
  look(): void;
  /** Omitted if the member has no clients. */
  drain?(signal: AbortSignal): Promise<void>;
  halt(): Promise<void>;
  report(): MemberReport;
}

export interface RoleOptions {
  place: Place;
  environment: Omit<MemberEnvironment, 'wake' | 'progressed'>;
  orders: Orders;
  onReport: () => void;
  /** How far the group's WAL is known to be archived, by slot. */
  archived: () => ReadonlyMap<string, WalPosition>;
  /** The releases of the cluster's agents; empty if not known. */
  agents: () => readonly HostRelease[];
}

/** A member that runs on this host. */
export interface HostedMember {
  runner: Runner;
  upkeep: Upkeep;
  /** The member's PostgreSQL server; null for other roles. */
  postgres: Member | null;
  /** The cluster to which the member's data belong since it was detached; otherwise null. */
  owner: ClusterRef | null;
}

type Run = (options: RoleOptions) => HostedMember;

const runPostgres: Run = ({ place, environment, orders, onReport, archived, agents }) => {
  const runner = new MemberRunner(place, environment, orders, onReport);
  const views = showViews(runner, agents);
  const tidy = tidyAfterUndo(runner);
  const rehearse = rehearsePromise(runner);
  const releaseXmins = releaseAbsentXmins(runner.member);
  return {
    runner,
    upkeep: async () => {
      await takeBackLibraries(runner.member);
      for (const [slot, position] of archived()) await releaseArchived(runner, position, slot);
      await views();
      await rehearse();
      await tidy();
      await tendSlotCopies(runner.member);
      await releaseXmins();
    },
    postgres: runner.member,
    owner: null,
  };
};

const runLogger: Run = ({ place, environment, orders, onReport }) => {
  const runner = new LoggerRunner(place, environment, orders, onReport);
  const upkeep = holdWal(runner);
  return { runner, upkeep, postgres: null, owner: null };
};

export const ROLES: Readonly<Record<Role, Run>> = {
  primary: runPostgres,
  replica: runPostgres,
  standby: runPostgres,
  logger: runLogger,
};

/** Creates the placeholder runner of a detached member, whatever its role was. */
export const runDetached = (
  { place, orders, onReport }: RoleOptions,
  owner: ClusterRef,
): HostedMember => ({
  runner: new DetachedRunner(place, owner, orders, onReport),
  upkeep: async () => undefined,
  postgres: null,
  owner,
});
