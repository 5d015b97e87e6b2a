/**
 * Checks the voters and the keys that depend on them: `commit`, `preferred_primary`,
 * `without_majority`, and the limits of the loggers.
 */
import { waitsForOthers } from '../engine/settings.ts';
import { votersOf } from '../model/commit.ts';
import type { GroupSpec } from '../model/spec.ts';
import { traitsOf } from '../model/storage.ts';
import { inKey, inValue, type Problems } from './problem.ts';
import type { GroupInput } from './check-input.ts';
import { formatSize } from './units.ts';
import { suggest } from './words.ts';

export function* checkCommit({ group, at, isValid }: GroupInput): Problems {
  const areValid = (...keys: string[]): boolean => keys.every((key) => isValid(...at, key));
  const isQuorum = group.commit === 'quorum' && areValid('commit');
  const rolesValid =
    areValid('members') &&
    Object.keys(group.members).every((name) => isValid(...at, 'members', name, 'role'));
  if (rolesValid && isQuorum && votersOf(group).length === 1)
    yield inValue(
      [...at, 'commit'],
      `\`commit: quorum\` needs members that acknowledge commits, but group \`${group.name}\` has no voter besides the primary`,
      'at least two more members with `role: replica` or `role: logger`, so that one of them may fail; or no `commit`',
    );
  if (rolesValid && areValid('preferred_primary')) yield* checkPreferred(group, at);

  // A disconnected primary may keep running after another member was promoted. With quorum commit
  // it can't acknowledge commits then, but with asynchronous commit it would.
  if (
    areValid('storage', 'commit', 'failover', 'without_majority') &&
    traitsOf(group).needsLease &&
    group.commit === 'async' &&
    group.failover === 'automatic' &&
    group.withoutMajority === 'run'
  )
    yield inValue(
      [...at, 'without_majority'],
      `with \`commit: async\`, a disconnected primary of group \`${group.name}\` would continue to acknowledge commits after another member was promoted, and they would be lost`,
      '`without_majority: stop`, `commit: quorum`, or `failover: manual`',
    );

  // With a lower value than `on`, a commit is acknowledged before other members have it.
  const value = group.settings['synchronous_commit'];
  if (isQuorum && value !== undefined && !waitsForOthers(value))
    yield inValue(
      [...at, 'settings', 'synchronous_commit'],
      `\`synchronous_commit: ${value}\` acknowledges commits before a majority of group \`${group.name}\` has them on disk, which defeats \`commit: quorum\``,
      '`on`, which is the default, or `remote_apply`; a session may use a lower value for transactions that may be lost',
    );

  const { keepBytes, maxBytes } = group.logger;
  if (isValid(...at, 'logger', 'keep') && isValid(...at, 'logger', 'limit') && maxBytes < keepBytes)
    yield inKey(
      [...at, 'logger'],
      `the loggers of group \`${group.name}\` cannot keep ${formatSize(keepBytes)} of WAL with a limit of ${formatSize(maxBytes)}`,
      `a \`limit\` of at least ${formatSize(keepBytes)}, or a lower value of \`keep\``,
    );
}

function* checkPreferred(group: GroupSpec, at: string[]): Problems {
  const { preferredPrimary: name } = group;
  if (name === null) return;
  const path = [...at, 'preferred_primary'];
  const able = Object.values(group.members)
    .filter((member) => member.role === 'primary' || member.role === 'replica')
    .map((member) => member.name);
  const member = Object.hasOwn(group.members, name) ? group.members[name] : undefined;
  const why =
    member?.role === 'logger' ? 'it has only WAL and no data' : 'it follows without a vote';
  if (member === undefined)
    yield inValue(
      path,
      `group \`${group.name}\` has no member \`${name}\``,
      suggest(name, able, 'the name of a replica'),
    );
  else if (!able.includes(name))
    yield inValue(
      path,
      `\`${name}\` is a ${member.role} and is never promoted automatically: ${why}`,
      suggest('', able, 'the name of a replica'),
    );
}
