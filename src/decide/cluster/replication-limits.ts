/** Refuses a change after which a primary would lack WAL senders or replication slots. Pure. */
import { repositoriesOf } from '../../contract/repositories.ts';
import { DEFAULT_SETTINGS } from '../../engine/settings.ts';
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';

/**
 * An archiver takes one of each. A backup takes one slot, and a sender each for its files and its
 * WAL. A group without a free sender is degraded.
 */
const LIMITS = {
  max_wal_senders: { perRepository: 3, spare: 1 },
  max_replication_slots: { perRepository: 2, spare: 0 },
} as const;
type Limit = keyof typeof LIMITS;
const NAMES = Object.keys(LIMITS) as Limit[];

/** What the hint adds, so that the next members need no further restart. */
const HEADROOM = 8;

const defaultOf = (limit: Limit): number => Number(DEFAULT_SETTINGS(0)[limit]);
const valueOf = (group: GroupSpec, limit: Limit): number =>
  Number(group.settings[limit] ?? defaultOf(limit));
const statusOf = ({ name }: GroupSpec, status: StatusDocument | null): GroupStatus | undefined =>
  status?.groups.find((group) => group.name === name);

/**
 * What the primary needs for each purpose. A standby can fall back on the primary at any time. A
 * copy makes do with the sender and the slot of the member that it fills.
 */
function needsOf(
  group: GroupSpec,
  limit: Limit,
  status: StatusDocument | null,
): [count: number, purpose: string][] {
  const { primary, slots = [] } = statusOf(group, status) ?? {};
  const own = slots.filter(({ member, temporary }) => member === primary && !temporary);
  return [
    [Object.keys(group.members).length - 1, 'for other members'],
    [LIMITS[limit].perRepository * repositoriesOf(group).length, 'for archiving and backups'],
    [status?.site === undefined ? 0 : 1, 'for the other site'],
    [own.length, 'for your own slots'],
    [LIMITS[limit].spare, 'in reserve'],
  ];
}

const totalOf = (...of: Parameters<typeof needsOf>): number =>
  needsOf(...of).reduce((sum, [count]) => sum + count, 0);

/** The value with which the servers run. Before a pending restart, it is taken to be the default. */
function runningValue(group: GroupSpec, limit: Limit, status: StatusDocument | null): number {
  const members = statusOf(group, status)?.members ?? [];
  if (members.every(({ pid }) => pid === null)) return Infinity;
  const isPending = members.some(({ pendingRestart }) => pendingRestart.includes(limit));
  return Math.min(valueOf(group, limit), isPending ? defaultOf(limit) : Infinity);
}

/**
 * A change adds members before it restarts any, so a higher limit has to be in force beforehand. A
 * group that is short already may be changed in any way that does not make it worse.
 * @throws `setting-refused`
 */
export function refuseReplicationShortage(
  before: ClusterSpec | null,
  after: ClusterSpec,
  status: StatusDocument | null,
): void {
  for (const group of Object.values(after.groups))
    for (const limit of NAMES) {
      const old = before?.groups[group.name];
      const running = old ? runningValue(old, limit, status) : Infinity;
      const lacked = old ? totalOf(old, limit, status) - Math.min(valueOf(old, limit), running) : 0;
      const value = Math.min(valueOf(group, limit), running);
      const needed = totalOf(group, limit, status);
      if (!(needed - value > Math.max(0, lacked))) continue;
      const purposes = needsOf(group, limit, status).filter(([count]) => count > 0);
      const enough = (name: Limit): number => Math.max(valueOf(group, name), needed + HEADROOM);
      throw new PgorbitError(
        'setting-refused',
        `${limit} = ${value} is too low for group ${group.name}, which would need ${needed}: ${purposes.map((one) => one.join(' ')).join(', ')}`,
        {
          hint:
            value === running
              ? `first run \`pgorbit set ${group.name} ${NAMES.map((name) => `${name}=${enough(name)}`).join(' ')}\`, which restarts the members one at a time`
              : `give its \`settings\` ${NAMES.map((name) => `\`${name}: ${enough(name)}\``).join(' and ')}`,
        },
      );
    }
}
