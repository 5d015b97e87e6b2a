/** Formats the output of `pgorbit status`. */
import { proxiesOf } from '../../contract/proxies.ts';
import type {
  ArchiveStatus,
  GroupStatus,
  MemberStatus,
  StatusDocument,
  UsedBytes,
  VolumeStatus,
} from '../../model/api.ts';
import { isUnheard, isUp, overallState } from '../../decide/cluster/health.ts';
import { describeOutdated, outdated } from '../../decide/cluster/releases.ts';
import { renderSchedule } from './backup-status.ts';
import { renderSlots } from './slots.ts';
import { zoneLines } from './zones.ts';
import type { Style } from './style.ts';
import { renderTable, type Cells } from './table.ts';
import { formatBytes, formatMs, formatTime } from '../../common/units.ts';
import { onlyFollows } from '../../decide/adoption/view.ts';
import { isOlder, lacking, RELEASE } from '../../contract/release.ts';
import { unenforcedText } from '../../manifest/access.ts';
import { becauseOf } from '../../model/health.ts';
import { sentenceOf } from '../../model/operation.ts';
import { describeHolder } from '../../model/xmin.ts';
import { runbooksFor } from '../../decide/health/runbooks.ts';
import { lockWaitsOf } from '../../decide/health/locks.ts';
import { repositoriesOf, hasSeveral, restorabilityOf } from '../../contract/repositories.ts';
import { hostPort } from '../../system/host-port.ts';
import { printable } from '../../system/printable.ts';

export function renderStatus(status: StatusDocument, style: Style): string {
  const releases = releasesOf(status).join(' and ');
  const parts = [
    `Cluster ${style.bold(status.cluster)}: ${overall(status, style)}${releases === '' ? '' : ` (pgorbit ${releases})`}\n`,
    pauseLines(status, style),
    changeLine(status) + operationLines(status),
    siteLines(status, style),
    adoptionLines(status, style),
    releaseLines(status, style) +
      datanodeLine(status, style) +
      agentLines(status, style) +
      noticeLines(status, style) +
      credentialLine(status, style) +
      overbookedLines(status, style) +
      accessLine(status, style),
    ...status.groups.map((group) => renderGroup(group, style, status)),
    ...status.volumes.map((volume) => renderVolume(volume, style)),
    runbookLines(status),
  ];
  return parts.filter((part) => part !== '').join('\n');
}

const runbookLines = (status: StatusDocument): string =>
  runbooksFor(status)
    .map((link) => `What to do: ${link}\n`)
    .join('');

function changeLine({ change }: StatusDocument): string {
  if (change === undefined) return '';
  const { command, step, detail } = change;
  return `\`${command}\` is in progress: ${step}${detail === '' ? '' : ` (${detail})`}\n`;
}

const operationLines = ({ operations = [] }: StatusDocument): string =>
  operations.map((one) => `Operation ${one.id}: ${sentenceOf(one, 'is in progress')}\n`).join('');

const BLOCKED = 'healthy, but sessions wait for a lock';
const isBlocked = (group: GroupStatus): boolean =>
  group.state === 'healthy' && lockWaitsOf(group).length > 0;

/** The state of the whole cluster, in a word. */
export function overall(status: StatusDocument, style: Style): string {
  const state = overallState(status);
  if (state === 'healthy' && status.groups.some(isBlocked)) return style.yellow(BLOCKED);
  return (state === 'healthy' ? style.green : state === 'down' ? style.red : style.yellow)(state);
}

function pauseLines({ paused }: StatusDocument, style: Style): string {
  if (paused === undefined) return '';
  const { since, unconfirmed } = paused;
  const missing = unconfirmed.length === 0 ? '' : `  not confirmed by ${unconfirmed.join(', ')}\n`;
  return `${style.yellow('Paused')} since ${formatTime(since)}: no failover, restart or repair until \`pgorbit resume\`\n${missing}`;
}

/** Describes the server that the cluster is adopting, if there is one. */
export function adoptionLines({ adoption }: StatusDocument, style: Style): string {
  if (adoption === undefined) return '';
  const { phase, source, slot, lagBytes, problem, next } = adoption;
  const lag = lagBytes === null ? '' : `, ${formatBytes(lagBytes)} behind`;
  const doing =
    phase === 'promoting'
      ? 'the cluster is taking its place'
      : phase === 'abandoned'
        ? 'abandoned'
        : `following it with the slot ${slot}${lag}; writes still go there`;
  const trouble = problem === null ? '' : `  ${style.yellow(problem)}\n`;
  return `Adopting ${style.bold(source)}: ${doing}\n${trouble}  Next: ${next}\n`;
}

/** Describes the two sites, if the cluster is one of a pair. */
function siteLines({ site }: StatusDocument, style: Style): string {
  if (site === undefined) return '';
  const { peer } = site;
  const contact = peer.answers
    ? 'answers'
    : peer.contactMs === null
      ? style.red('has not answered yet')
      : style.red(`has not answered for ${formatMs(peer.contactMs)}`);
  const there =
    peer.role === null
      ? ''
      : `, ${peer.role} site${peer.epoch === site.epoch || peer.epoch === null ? '' : ` of epoch ${peer.epoch}`}`;
  const lines = [
    `Site: ${style.bold(site.role)}, epoch ${site.epoch}; the other one is ${peer.cluster}${there}, which ${contact}\n`,
  ];
  if (site.handOver !== null)
    lines.push(
      `  ${style.yellow(site.handOver === 'done' ? `handed over to ${peer.cluster}, which has not taken it yet` : `handing over to ${peer.cluster}: ${site.handOver}`)}\n`,
    );
  if (site.note !== null) lines.push(`  ${site.note}\n`);
  for (const { name, lagBytes } of site.groups)
    if (lagBytes !== null)
      lines.push(`  group ${name}: the standby site lacks ${formatBytes(lagBytes)}\n`);
  return lines.join('');
}

const releasesOf = ({ agents }: StatusDocument): string[] =>
  [...new Set(agents.flatMap(({ release }) => release ?? []))].sort();

/** Names the hosts whose release is behind that of another host or of this command line. */
function releaseLines(status: StatusDocument, style: Style): string {
  const releases = releasesOf(status);
  const newest = releases.reduce((one, other) => (isOlder(one, other) ? other : one), RELEASE);
  return releases
    .filter((release) => release !== newest)
    .map((release) => {
      const hosts = status.agents.filter((agent) => agent.release === release);
      return `${style.yellow('!')} the older release ${release} of pgorbit runs on ${hosts.map(({ host }) => host).join(', ')}: install ${newest} there, and run \`pgorbit up\`\n`;
    })
    .join('');
}

function datanodeLine({ agents, groups }: StatusDocument, style: Style): string {
  const hosts = lacking(agents, 'full-views').flatMap(({ host, release }) =>
    release === null ? [] : host,
  );
  if (hosts.length === 0 || groups.every(({ sharding }) => sharding === undefined)) return '';
  return `${style.yellow('!')} until pgorbit is upgraded on ${hosts.join(', ')}, a role that creates tables and functions could become a superuser on the datanodes\n`;
}

/** Returns a line for each agent that does not answer, or is recovering. */
function agentLines(status: StatusDocument, style: Style): string {
  return status.agents
    .filter((agent) => agent.state === 'unreachable' || agent.recovering)
    .map((agent) =>
      agent.recovering
        ? `${style.yellow('!')} the agent of ${agent.host} is recovering: it needs the other agents before it votes\n`
        : `${style.red('!')} the agent of ${agent.host} (${hostPort(agent.address, agent.port)}) does not answer${becauseOf(agent.cause)}\n`,
    )
    .join('');
}

const noticeLines = ({ agents }: StatusDocument, style: Style): string =>
  agents
    .flatMap(({ notices = [] }) => notices)
    .map(({ message }) => `${style.yellow('!')} ${message}\n`)
    .join('');

const overbookedLines = ({ overbooked = [] }: StatusDocument, style: Style): string =>
  overbooked.map((warning) => `${style.yellow('!')} ${warning}\n`).join('');

const accessLine = ({ unenforcedHba }: StatusDocument, style: Style): string =>
  unenforcedHba === undefined ? '' : `${style.yellow('!')} ${unenforcedText(unenforcedHba)}\n`;

function credentialLine({ credentials }: StatusDocument, style: Style): string {
  if (credentials === undefined) return '';
  const { hosts, passwords, authority } = credentials;
  const known = [passwords && 'the passwords', authority && "the authority's key"].filter(Boolean);
  return `${style.yellow('!')} the former ${hosts.length === 1 ? 'machine' : 'machines'} of ${hosts.join(', ')} still ${hosts.length === 1 ? 'knows' : 'know'} ${known.join(' and ')}: run \`pgorbit rotate ${passwords ? 'credentials' : 'certificates --ca'}\`\n`;
}

function renderGroup(group: GroupStatus, style: Style, status: StatusDocument): string {
  const standbySite = onlyFollows(status);
  const engine =
    group.engine === null ? '' : `, PostgreSQL ${group.engine.replace(/^PostgreSQL /, '')}`;
  const state = isBlocked(group)
    ? style.yellow(BLOCKED)
    : { healthy: style.green, degraded: style.yellow, down: style.red }[group.state](group.state);
  const lines = [
    `Group ${style.bold(group.name)}: ${state}, storage ${group.storage}, commit ${group.commit}${group.term === 0 ? '' : `, term ${group.term}`}${engine}\n`,
  ];
  // Without a leader, the reason is a list of findings and steps, which is too long for one line.
  const isList = group.reasons?.some(({ code }) => code === 'no-leader') === true;
  if (group.reason !== '')
    lines.push(`  ${isList ? group.reason.replaceAll('; ', ';\n    ') : group.reason}\n`);
  for (const { severity, message } of group.reasons ?? [])
    if (severity === 'notice') lines.push(`  ${style.yellow('!')} ${message}\n`);
  if (group.operation !== null) lines.push(`  under way: ${group.operation}\n`);
  if (group.upgrade?.unfinished) lines.push(`  after the upgrade: ${group.upgrade.doing}\n`);
  lines.push(
    renderTable(group.members, (member) => memberCells(member, group, style, standbySite), '  '),
  );
  for (const member of group.members) {
    if (member.error !== null)
      lines.push(
        `  ${style.red('!')} ${member.name}: ${member.error.message}\n${member.error.hint === undefined ? '' : `    ${member.error.hint}\n`}`,
      );
    for (const { level, message, hint, since } of member.problems)
      lines.push(
        `  ${level === 'warning' ? style.red('!') : style.yellow('!')} ${member.name}: ${message} (since ${formatTime(since)})\n    ${hint}\n`,
      );
    for (const { path, since, discarded, major } of member.keptData ?? [])
      lines.push(
        `  ${style.yellow('!')} ${member.name}: its data ${major === undefined ? 'from before the restore of' : `of PostgreSQL ${major} from`} ${formatTime(since)} are ${discarded ? 'being deleted' : 'kept'}${path === null ? '' : ` in ${path}`} on ${member.host}${discarded ? '' : ` (\`pgorbit ${major === undefined ? 'restore' : 'upgrade'} --discard\`)`}\n`,
      );
    if (member.stoppedSince !== undefined)
      lines.push(
        `  ${style.yellow('!')} ${member.name} is stopped on request since ${formatTime(member.stoppedSince)} (\`pgorbit start ${member.name}\`)\n`,
      );
    if (member.pendingRestart.length > 0)
      lines.push(
        `  ${style.yellow('!')} ${member.name} waits for a restart: ${member.pendingRestart.join(', ')} changed (\`pgorbit restart ${member.name}\`)\n`,
      );
  }
  for (const phrase of describeOutdated(outdated(group)))
    lines.push(
      `  ${style.yellow('!')} ${phrase}\n    \`pgorbit upgrade\` restarts one member after the other with it\n`,
    );
  const proxies = proxiesOf(group);
  for (const { title, endpoints, host, address, ports, pid } of proxies) {
    const how = pid !== null ? '' : isUnheard(status, host) ? ', unknown' : ', not running';
    const addresses = endpoints.map(
      (one) => `${endpoints.length > 1 ? `${one} ` : ''}${hostPort(address, ports[one])}`,
    );
    lines.push(`  ${title} on ${host}: ${addresses.join(', ')}${how}\n`);
  }
  const locked = proxies.flatMap(({ lockedRoles = [] }) =>
    lockedRoles.map(
      ({ name, reason }) =>
        `  ${style.yellow('!')} PgBouncer has locked the role "${printable(name)}": ${reason}\n`,
    ),
  );
  lines.push(...new Set(locked));
  lines.push(...zoneLines('Zones', group.zones, style).map((line) => `${line}\n`));
  lines.push(renderSlots(group.slots ?? [], style), xminLine(group));
  for (const { archive, backups } of repositoriesOf(group)) {
    lines.push(...archiveLines(archive, hasSeveral(group), style));
    const verdict = restorabilityOf(status.groups, group, Date.now(), archive.to);
    if (backups !== undefined) lines.push(renderSchedule(verdict, backups, style));
  }
  return lines.join('');
}

/** An xmin of this age is shown, and that of a slot that nobody uses at any age. */
const OLD_XMIN = 1_000_000;

function xminLine({ oldestXmin: holder }: GroupStatus): string {
  if (holder === undefined) return '';
  const isUnused = holder.kind === 'slot' && !holder.active;
  if (!isUnused && holder.age < OLD_XMIN) return '';
  return `  Oldest xmin: ${describeHolder(holder)}${isUnused ? ', which is not in use,' : ''} holds back vacuum, at the age of ${holder.age}\n`;
}

function archiveLines(archive: ArchiveStatus, isOneOfSeveral: boolean, style: Style): string[] {
  const { to, host, state, source, segment, lsn, error, gap } = archive;
  if (host !== null && state === 'unknown')
    return [`  WAL archive: ${host} is to archive to ${to}, ${style.yellow(state)}\n`];
  const doing =
    host === null
      ? 'nobody archives yet'
      : `${host} archives${source === null ? '' : ` from ${source}`} to ${to}`;
  const how = state === 'streaming' ? style.green(state) : style.yellow(state);
  const far =
    lsn === null ? 'nothing yet' : `up to ${lsn}${segment === null ? '' : ` (${segment})`}`;
  const lag = lagOf(archive);
  return [
    `  WAL archive: ${doing}, ${how}, ${far}${lag === '' ? '' : `, behind by ${lag}`}\n`,
    ...(error === null
      ? []
      : [
          `  ${style.red('!')} archive: ${error.message}\n${error.hint === undefined ? '' : `    ${error.hint}\n`}`,
        ]),
    ...(gap === null
      ? []
      : [
          `  ${style.red('!')} archive: WAL from ${gap.from} to ${gap.to} is permanently missing; take a new backup (\`pgorbit backup${isOneOfSeveral ? ` --repo ${to}` : ''}\`)\n`,
        ]),
  ];
}

const memberCells = (
  member: MemberStatus,
  group: GroupStatus,
  style: Style,
  standbySite: boolean,
): Cells => ({
  member: member.name,
  role:
    (member.role === 'primary' ? style.bold(member.role) : member.role) +
    (member.synchronous ? ' (sync)' : ''),
  // Only groups with quorum commit count votes. The votes are unknown while there is no leading
  // agent, and a standby site has none.
  votes:
    group.commit !== 'quorum' || group.term === 0
      ? ''
      : standbySite
        ? 'no'
        : member.voter
          ? 'yes'
          : member.role === 'standby'
            ? 'never'
            : 'not yet',
  host: member.host,
  address: hostPort(member.address, member.port),
  pid: { right: member.pid === null ? '-' : String(member.pid) },
  state: stateOf(member, style),
  tl: { right: member.timeline === null ? '-' : String(member.timeline) },
  lsn: member.lsn ?? '-',
  lag: { right: member.role === 'primary' ? '' : lagOf(member) },
  // These columns are only shown if a member has an upstream other than the primary, or if a
  // standby's slot retains WAL.
  from: group.members.some((one) => one.upstream !== null && one.upstream !== group.primary)
    ? (member.upstream ?? '')
    : '',
  never: [member.promote === false && 'promoted', member.reads === false && 'read']
    .filter(Boolean)
    .join(', '),
  'holds back': {
    right:
      member.role === 'standby' && member.retainedBytes !== null
        ? formatBytes(member.retainedBytes)
        : '',
  },
});

function stateOf(member: MemberStatus, style: Style): string {
  if (member.state === 'stopped' && member.stoppedSince !== undefined)
    return style.yellow('stopped on request');
  const text =
    member.step === null || member.step === member.state
      ? member.state
      : `${member.state}: ${member.step}`;
  if (isUp(member)) return style.green(text);
  return member.state === 'failed' || member.state === 'fenced'
    ? style.red(text)
    : style.yellow(text);
}

function lagOf({ lagBytes, lagMs }: Pick<MemberStatus, 'lagBytes' | 'lagMs'>): string {
  const bytes = lagBytes === null ? [] : [formatBytes(lagBytes)];
  return [...bytes, ...(lagMs === null ? [] : [formatMs(lagMs)])].join(', ');
}

/** Formats the disk usage of a volume, for `status` and `volume du`. */
function renderImages(
  { name, images = [], members, copies, warning }: VolumeStatus,
  style: Style,
): string {
  const lines = images.flatMap(({ name: image, total, free, stored, snapshots }) => [
    `Volume ${style.bold(name)}: the image ${image} on Ceph\n`,
    `  ${formatBytes(total - free)} of ${formatBytes(total)} used, ${formatBytes(free)} free\n`,
    stored === undefined
      ? ''
      : `  with its snapshots, it takes ${formatBytes(stored)} in Ceph before replication\n`,
    snapshots.length === 0
      ? ''
      : renderTable(
          snapshots.flatMap((one) => one.members.map((member) => ({ member, snapshot: one.name }))),
          ({ member, snapshot }) => {
            const bytes = members.find((one) => one.name === member)?.exclusive;
            return {
              replica: member,
              overlay: { right: bytes === undefined ? '-' : formatBytes(bytes) },
              snapshot,
            };
          },
          '  ',
        ),
  ]);
  if (copies !== undefined) lines.push(`  in Ceph, that is ${copies} copies of the data\n`);
  if (warning !== null) lines.push(`  ${style.yellow('!')} ${warning}\n`);
  return lines.join('');
}

export function renderVolume(volume: VolumeStatus, style: Style): string {
  if (volume.images !== undefined) return renderImages(volume, style);
  const { bytes } = volume;
  const used = bytes.total - bytes.free;
  const lines = [
    `Volume ${style.bold(volume.name)}: ${volume.path}${volume.host === undefined ? '' : ` on ${volume.host}`}\n`,
    `  driver ${volume.driver}: ${volume.why}\n`,
    `  ${formatBytes(used)} of ${formatBytes(bytes.total)} used, ${formatBytes(bytes.free)} free\n`,
    `  ${formatBytes(bytes.logical)} of data for its members, in ${formatBytes(physical(volume))} on disk: ${formatBytes(bytes.shared)} shared, the rest each member's own\n`,
    renderTable(
      volume.members,
      (member) => ({
        member: member.name,
        own: { right: formatBytes(member.exclusive) },
        logical: { right: formatBytes(member.logical) },
        'own share': {
          right:
            member.logical === 0
              ? '-'
              : `${((100 * member.exclusive) / member.logical).toFixed(1)} %`,
        },
      }),
      '  ',
    ),
  ];
  if (volume.used) lines.push(renderUsed(volume, volume.used));
  if (volume.used && volume.copies)
    lines.push(`  by df, that is ${volume.copies} copies of the data\n`);
  if (volume.waste)
    lines.push(
      `  ${style.yellow('!')} ${formatBytes(volume.waste)} are overwritten data or files of others: \`pgorbit volume reclaim --compact\` frees the former\n`,
    );
  if (volume.unmeasured) lines.push(`  not measured yet: ${volume.unmeasured.join(', ')}\n`);
  if (volume.warning !== null) lines.push(`  ${style.yellow('!')} ${volume.warning}\n`);
  return lines.join('');
}

function renderUsed({ driver }: VolumeStatus, used: UsedBytes): string {
  const parts: [bytes: number, what: string][] = [
    [used.data, "the members' data"],
    [used.wal, "the members' WAL"],
    [used.copies, 'branches, and data that are set aside'],
    [used.reserve, "pgorbit's reserve"],
    [used.unreferenced, 'overwritten parts of extents, deleted snapshots, and files of others'],
    [used.other, `the file system's own needs${driver === 'btrfs' ? '' : ', and files of others'}`],
    [used.withheld, "the file system's reserve, which df shows neither as used nor as available"],
  ];
  const rows = parts.filter(([bytes]) => bytes > 0);
  return renderTable(
    rows,
    ([bytes, what]) => ({ used: { right: formatBytes(bytes) }, by: what }),
    '  ',
  );
}

/**
 * Returns the disk space that the members occupy: the shared data, counted once, and each member's
 * own data.
 */
function physical(volume: VolumeStatus): number {
  return volume.bytes.shared + volume.members.reduce((sum, member) => sum + member.exclusive, 0);
}
