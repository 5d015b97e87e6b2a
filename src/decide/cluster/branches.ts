/** Decides on which host a new branch is made. Pure. */
import type { BranchOrigin } from '../../model/branch.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { volumeSpecOf } from '../group/on-volume.ts';
import { chooseMember, groupAmong } from './names.ts';
import { archiversOf, placesOf } from '../../contract/repositories.ts';

/**
 * A clone needs the host of its member, and a backup one that is known to reach the repository.
 * @param wanted `from` may have the form `group/member`
 * @throws `usage`, `no-such-group`, `no-such-member`
 */
export function placeBranch(
  spec: ClusterSpec,
  records: readonly GroupRecord[],
  wanted: BranchOrigin & { group: string | undefined },
): { group: string; from: string | null; host: string } {
  if (wanted.from !== null && wanted.at !== null)
    throw new PgorbitError(
      'usage',
      'a branch has the present data of a member, or those of an earlier time',
      {
        hint: 'leave out --source or --at',
      },
    );
  if (Object.values(spec.groups).some(({ sharding }) => sharding !== undefined))
    throw new PgorbitError(
      'usage',
      'a sharded cluster has no branches: its rows are in several groups',
      {
        hint: '`pgorbit backup` and `pgorbit restore --as NAME` make a writable copy of the whole cluster',
      },
    );
  const groups = records
    .filter(({ group }) => group in spec.groups)
    .map((record) => ({ name: record.group, record, members: Object.values(record.members) }));
  const among = wanted.group === undefined ? groups : [groupAmong(groups, wanted.group)];
  if (wanted.from !== null) {
    const { group, member } = chooseMember(among, wanted.from);
    if (member.role === 'logger')
      throw new PgorbitError('usage', `${member.name} is a logger: it has no data to branch from`, {
        hint: 'name another member, or leave out --source',
      });
    return { group: group.name, from: member.name, host: member.host };
  }
  const { name, record, members } = groupAmong(among, undefined);
  const group = spec.groups[name]!;
  const primary = record.members[record.primary ?? ''] ?? members[0]!;
  const volume = volumeSpecOf(spec, group, primary);
  const mayClone = wanted.at === null && volume?.traits.hasMemberImages === false;
  const archivers = archiversOf(record);
  const archiver = archivers.find(({ to }) => to === placesOf(group)[0]) ?? archivers[0];
  return {
    group: name,
    from: null,
    host: (mayClone ? null : archiver?.host) ?? primary.host,
  };
}
