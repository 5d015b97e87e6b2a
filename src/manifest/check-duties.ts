/** Checks `promote: false` and `reads: false`, which relieve a replica of a duty. */
import type { GroupInput } from './check-input.ts';
import { inKey, inValue, type Problems } from './problem.ts';

const NEVER = { promote: 'becomes the primary of its group', reads: 'gets reads' } as const;

export function* checkDuties({ group, at: groupAt, isValid }: GroupInput): Problems {
  for (const member of Object.values(group.members)) {
    const { name, role, promote } = member;
    const at = [...groupAt, 'members', name];
    if (!isValid(...at, 'role')) continue;
    if (role === 'logger' || role === 'standby') {
      for (const key of ['promote', 'reads'] as const)
        if (member[key] === false)
          yield inKey(
            [...at, key],
            `\`${name}\` is a ${role}, which never ${NEVER[key]} anyway`,
            `no \`${key}\`: it is a key of replicas`,
          );
    } else if (promote === false && role === 'primary')
      yield inValue(
        [...at, 'promote'],
        `\`${name}\` cannot have both \`role: primary\` and \`promote: false\``,
        '`role: replica`, with another member as the primary',
      );
    else if (promote === false && name === group.preferredPrimary)
      yield inValue(
        [...groupAt, 'preferred_primary'],
        `\`${name}\` has \`promote: false\`, and so never becomes the primary`,
        'another replica, or no `preferred_primary`',
      );
  }
}
