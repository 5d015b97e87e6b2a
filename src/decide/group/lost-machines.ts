/**
 * Members whose machine is lost for good. The rules see such a member as one that the manifest no
 * longer names, so it leaves the voters like any other: alone, and only when the remaining voters
 * have confirmed their WAL. If its host gets a new machine, the member is back in the manifest, and
 * settleGoals() gives it a new incarnation. Pure.
 */
import type { MemberRecord } from '../../model/record.ts';
import type { DecisionInput } from './context.ts';

/**
 * The state of a host's machine. `lost`: an administrator has declared it lost. `none`: the host
 * has not joined, or the cluster has forgotten its machine.
 */
export type Machines = (host: string) => 'present' | 'lost' | 'none';

export function withoutLostMachines(input: DecisionInput, machines: Machines): DecisionInput {
  const { spec, record, seen } = input;
  if (record === null) return input;
  // Until the new machine has joined, a slot for the member would only retain WAL.
  const isAway = ({ name, host }: Pick<MemberRecord, 'name' | 'host'>): boolean =>
    machines(host) === 'lost' ||
    (machines(host) === 'none' && record.members[name]?.goal.kind === 'remove');
  const away = new Set(
    [...Object.values(spec.members), ...Object.values(record.members)]
      .filter(isAway)
      .map(({ name }) => name),
  );
  if (away.size === 0) return input;
  const others = <T>(all: Readonly<Record<string, T>>): Record<string, T> =>
    Object.fromEntries(Object.entries(all).filter(([name]) => !away.has(name)));
  return {
    ...input,
    spec: { ...spec, members: others(spec.members) },
    // The time of a lost primary's last report says when its lease ends.
    seen: Object.fromEntries(
      Object.entries(seen).filter(
        ([name, { report }]) => !away.has(name) || report.state !== 'removed',
      ),
    ),
    abandoned: [...away].filter((name) => spec.members[name]?.host !== record.members[name]?.host),
  };
}
