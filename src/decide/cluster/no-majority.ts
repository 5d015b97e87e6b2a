/** What a person can do when no agent leads. Pure. */
import type { ClusterSpec, GroupSpec, MemberSpec } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import { votesOfHosts, type Hosts } from './control-hosts.ts';

/** Whether so many hosts are silent that the others may be unable to elect a leading agent. */
export const mayLackMajority = (
  hosts: Hosts,
  silent: readonly string[],
  all: readonly string[],
): boolean => votesOfHosts(hosts, silent) * 2 >= votesOfHosts(hosts, all);

/** The members that can become a cluster of their own when the majority is lost. */
export const copiesOf = (group: GroupSpec): MemberSpec[] =>
  Object.values(group.members).filter(
    ({ role }) => role === 'standby' || (role !== 'logger' && !traitsOf(group).onVolume),
  );

export interface SeenHost {
  host: string;
  /** Whether it is on the machine of the command. */
  isHere: boolean;
  answers: boolean;
}

export function nextStepWithoutLeader(
  spec: ClusterSpec,
  group: GroupSpec,
  hosts: readonly SeenHost[],
): string {
  const silent = hosts.filter(({ isHere, answers }) => !isHere && !answers).map(({ host }) => host);
  const steps = hosts.some(({ isHere, answers }) => isHere && !answers)
    ? ['`pgorbit up` starts the agents of this machine']
    : [];
  if (silent.length > 0)
    steps.push(
      `${silent.join(', ')} ${silent.length === 1 ? 'does' : 'do'} not answer: mend the network, or start the machine and its agent there, and the cluster goes on by itself once it has a majority`,
    );
  if (
    mayLackMajority(
      spec.hosts,
      silent,
      hosts.map(({ host }) => host),
    )
  )
    steps.push(
      `only if ${silent.length === 1 ? 'it is' : 'they are'} lost for good, ${rescueOf(spec, group, hosts)}`,
    );
  return steps.join('; ') || "look at the agents' disks and at the network between them";
}

function rescueOf(spec: ClusterSpec, group: GroupSpec, hosts: readonly SeenHost[]): string {
  if (spec.standbyOf !== undefined)
    return 'go on with the other site, where `pgorbit site promote --force` is needed unless it is the primary one';
  if (Object.values(spec.groups).every((one) => traitsOf(one).movesImage))
    return '`pgorbit up FILE --take-over` with a new PGORBIT_HOME continues with the images on Ceph, and loses no commit';
  const [left] = [
    ...hosts.filter(({ isHere }) => isHere),
    ...hosts.filter(({ answers }) => answers),
  ].flatMap(({ host }) => copiesOf(group).filter((member) => member.host === host));
  if (left === undefined || group.sharding !== undefined || group.isDatanode === true)
    return '`pgorbit restore --manifest FILE --take-over` builds the cluster again from its backups';
  const member = Object.keys(spec.groups).length > 1 ? `${group.name}/${left.name}` : left.name;
  return `run \`pgorbit promote ${member} --as NAME --force --take-over\` on ${left.host}, which gives up the commits that ${left.name} lacks`;
}
