import type { StatusDocument } from '../../model/api.ts';
import { adoptionLines, overall } from './status.ts';
import type { Style } from './style.ts';
import { zoneLines } from './zones.ts';
import { clientGroups } from '../../decide/cluster/names.ts';

export interface Welcome {
  status: StatusDocument;
  /** The duration of the command, as text. */
  took: string;
  /** The URIs of each group, as they are printed. */
  uris: { group: string; /** Null on a standby site. */ rw: string | null; ro: string }[];
  /** Whether the URIs are printed without their passwords. */
  hidden: boolean;
}

/** Formats the last output of `up`: how to connect, and which commands to try next. */
export function renderWelcome({ status, took, uris, hidden }: Welcome, style: Style): string {
  const lines = [
    `Cluster ${style.bold(status.cluster)} is ${overall(status, style)} (${took}): ${census(status)}.`,
    '',
  ];
  for (const { group, rw, ro } of uris) {
    const of = uris.length === 1 ? '' : ` (${group})`;
    if (rw !== null) lines.push(`  write${of}  ${rw}`);
    lines.push(`  read${of}   ${ro}`);
  }
  const follows = status.site?.role === 'standby' ? status.site.peer.cluster : null;
  if (follows !== null)
    lines.push(
      '',
      `It is the standby site of ${follows} and serves reads. Writes go there: \`pgorbit uri --cluster ${follows}\`.`,
    );
  if (status.groups.some(({ pgbouncers }) => pgbouncers !== undefined))
    lines.push('', '`pgorbit uri --endpoint pgbouncer` prints the address of PgBouncer.');
  if (hidden) lines.push('', '`pgorbit uri` prints them with the password.');
  for (const { name, zones } of clientGroups(status.groups))
    if (zones !== undefined)
      lines.push('', ...zoneLines(uris.length === 1 ? 'Zones' : `Zones (${name})`, zones, style));
  if (status.adoption !== undefined) return [...lines, '', adoptionLines(status, style)].join('\n');
  const [group, ...others] = clientGroups(status.groups);
  const members = [group?.members ?? [], ...status.groups.map((one) => one.members)].flat();
  const replica = members.find((member) => member.role === 'replica')?.name ?? 'n2';
  const ofIt = follows === null ? '' : ` --cluster ${status.cluster}`;
  const inIt = `${ofIt}${group === undefined || others.length === 0 ? '' : ` --group ${group.name}`}`;
  const tries: [string, string][] = [
    [
      `pgorbit status${ofIt}`,
      `who does what, and ${status.volumes.length === 0 ? 'how far each of them is' : 'what the volume holds'}`,
    ],
    [`pgorbit console${ofIt}`, 'the same and more, in a browser'],
    [`pgorbit sql${inIt} -c 'select version()'`, 'SQL with nothing but Node'],
    group?.sharding === undefined
      ? [`pgorbit add replica${inIt}`, 'one more reader, in seconds']
      : [`pgorbit add datanode${inIt}`, 'more room for rows'],
    follows === null
      ? [`pgorbit switchover --to ${replica}`, 'make another member the primary']
      : [`pgorbit site switchover${ofIt}`, `switch over from ${follows}, and back again`],
    [`pgorbit destroy --yes${ofIt}`, 'remove it all again'],
  ];
  const width = Math.max(...tries.map(([command]) => command.length));
  lines.push(
    '',
    'Try next:',
    ...tries.map(
      ([command, does]) =>
        `  ${style.bold(command)}${' '.repeat(width - command.length)}   ${does}`,
    ),
    '',
  );
  return lines.join('\n');
}

function census(status: StatusDocument): string {
  const counts = new Map<string, number>();
  for (const { role } of status.groups.flatMap((group) => group.members))
    counts.set(role, (counts.get(role) ?? 0) + 1);
  return [...counts]
    .map(([role, count]) => `${count} ${count === 1 ? role : plural(role)}`)
    .join(', ');
}

const plural = (role: string): string =>
  role.endsWith('y') ? `${role.slice(0, -1)}ies` : `${role}s`;
