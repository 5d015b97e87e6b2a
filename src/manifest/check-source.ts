/** Checks `source` and `rate`, which say where a standby gets its data and WAL from. */
import type { GroupSpec, MemberSpec } from '../model/spec.ts';
import { inKey, inValue, type Problems } from './problem.ts';
import type { GroupInput } from './check-input.ts';
import { suggest } from './words.ts';

const ROLES = ['primary', 'replica', 'logger', 'standby'];

export function* checkSources({ group, isValid }: GroupInput): Problems {
  for (const member of Object.values(group.members)) {
    const at = ['groups', group.name, 'members', member.name];
    if (!isValid(...at, 'role')) continue;
    if (member.role !== 'standby') {
      for (const key of ['source', 'rate'] as const)
        if (member[key] !== null && isValid(...at, key))
          yield inKey(
            [...at, key],
            `\`${member.name}\` is a ${member.role}, but only a standby can have a \`${key}\``,
            `no \`${key}\`: the member follows the primary`,
          );
    } else if (isValid(...at, 'source')) yield* checkSource(group, member, [...at, 'source']);
  }
}

function* checkSource(group: GroupSpec, member: MemberSpec, path: string[]): Problems {
  const { source } = member;
  if (source === null) return;
  const others = Object.keys(group.members).filter((name) => name !== member.name);
  if (source === member.name)
    yield inValue(
      path,
      `\`${source}\` cannot be its own source`,
      suggest('', others, 'another member'),
    );
  else if (circle(group, member))
    yield inValue(
      path,
      `\`${member.name}\` and \`${source}\` would follow each other`,
      'a source that does not follow this member',
    );
  // `source` may name a role that no member has yet. The standby then follows the primary.
  else if (!others.includes(source) && !ROLES.includes(source))
    yield inValue(
      path,
      `group \`${group.name}\` has no member \`${source}\``,
      suggest(source, [...others, ...ROLES], ''),
    );
}

/** Whether the chain of sources that starts at the member leads back to it. */
function circle(group: GroupSpec, member: MemberSpec): boolean {
  const seen = new Set<string>();
  for (
    let at = member.source;
    at !== null && !seen.has(at);
    at = group.members[at]?.source ?? null
  ) {
    if (at === member.name) return true;
    seen.add(at);
  }
  return false;
}
