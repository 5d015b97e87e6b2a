import type { Invitation } from '../../common/control.ts';
import type { HostRow } from '../../control/plan/hosts.ts';
import { eligibleHosts } from '../../decide/cluster/control-hosts.ts';
import { CONTROL_HOSTS } from '../../model/agents.ts';

/** Prints the command that the user must run on the other machine. */
export const renderInvitation = ({ host, command, expires }: Invitation): string =>
  `To let host ${host} join, run on its machine (once, before ${expires}):\n\n  ${command}\n\n`;

/** A host gets its vote some seconds after it has joined, unless enough others vote. */
export function votesOf({ host, voter, state }: HostRow, all: readonly HostRow[]): string {
  if (voter) return 'yes';
  if (state === 'not joined') return '-';
  const hosts = Object.fromEntries(
    all.map((row) => [row.host, { isForStandbys: row.forStandbys === true }]),
  );
  const voters = all.filter((row) => row.voter).map((row) => row.host);
  const isDue = voters.length < CONTROL_HOSTS && eligibleHosts(hosts, voters, [host]).length > 0;
  return state === 'follower' && isDue ? 'soon' : 'no';
}
