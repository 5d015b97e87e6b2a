/**
 * Notes about a valid manifest that its author should know. They are shown once, when the manifest
 * is applied.
 */
import type { ClusterSpec, GroupSpec } from '../model/spec.ts';
import { volumeNamed } from '../contract/volumes.ts';
import {
  awaitsLostPrimary,
  crowdedHosts,
  isQuorumDue,
  noFailover,
  votersOf,
} from '../model/commit.ts';
import { machineOf } from './check-storage.ts';

/** Returns one sentence for each note. Most manifests have none. */
export function notesOn(spec: ClusterSpec): string[] {
  return Object.values(spec.groups).flatMap((group) => [
    ...quorumNotes(group),
    ...memberNotes(group),
    ...volumeNotes(spec, group),
    ...settingNotes(group),
  ]);
}

function settingNotes({ name, settings, members }: GroupSpec): string[] {
  const hasReaders = Object.values(members).some(
    ({ role }) => role === 'replica' || role === 'standby',
  );
  return hasReaders && settings['default_transaction_isolation']?.toLowerCase() === 'serializable'
    ? [
        `replicas of group ${name} refuse every query while default_transaction_isolation is serializable; set it for the roles that write instead`,
      ]
    : [];
}

function quorumNotes(group: GroupSpec): string[] {
  if (awaitsLostPrimary(group) && !isQuorumDue(group)) return [noFailover(group).message];
  if (group.commit !== 'quorum') return [];
  const voters = votersOf(group);
  const notes: string[] = [];
  if (voters.length === 2) {
    notes.push(
      `group ${group.name} has only two voters, ${voters.join(' and ')}: if either fails, no commit is acknowledged; add a third one with \`pgorbit add logger\``,
    );
  } else {
    for (const [host, here] of crowdedHosts(group))
      notes.push(
        `group ${group.name} has ${here.length} of its ${voters.length} voters, ${here.join(' and ')}, on host ${host}: without this host there is no majority, which is acceptable only for tests`,
      );
  }
  if (!Object.values(group.members).some((member) => member.role === 'replica')) {
    notes.push(
      `group ${group.name} has no replica, so no member can take over from the primary: a logger has no data`,
    );
  }
  return notes;
}

function memberNotes(group: GroupSpec): string[] {
  return Object.values(group.members).flatMap((member) => {
    if (member.role === 'logger' && group.commit === 'async' && !isQuorumDue(group)) {
      const remedy = group.isCommitChosen === false ? 'add a replica' : 'use `commit: quorum`';
      return [
        `${member.name} is a logger in a group with \`commit: async\`: commits do not wait for it, so it may lack the latest ones; ${remedy} to change this`,
      ];
    }
    if (member.role !== 'standby' || group.volume === null || member.volume !== group.volume)
      return [];
    return [
      `${member.name} is a standby on the volume ${group.volume} of its own group: if the volume is lost, so is the standby; use another \`volume\` or a \`path\``,
    ];
  });
}

/** Different addresses may belong to one machine, or the folder may be on a cluster file system. */
function volumeNotes(spec: ClusterSpec, group: GroupSpec): string[] {
  const volume = volumeNamed(spec, group.volume);
  const machines = new Set(
    Object.values(group.members)
      .filter((member) => member.role === 'primary' || member.role === 'replica')
      .map(({ host }) => machineOf(spec.hosts[host]?.address ?? '')),
  );
  if (!volume?.traits.isOnMembersMachine || machines.size < 2) return [];
  return [
    `the members of group ${group.name} have different addresses, but volume ${volume.name} has no \`host\`: this works only if they are on one machine; otherwise name the storage host, as in \`${volume.name}: { host: NAME, path: ${volume.path} }\``,
  ];
}
