/** The reasons for which a group or a cluster is not healthy, or needs attention, and their handling. */
import type { Runbook } from './runbooks.ts';
import { described, map, object, text, word, type TypeOf } from './schema.ts';

/** A `notice` leaves the state `healthy`. */
type Severity = 'down' | 'degraded' | 'notice';

/** The parameters of a reason. One that does not apply is empty. */
type With<Name extends string> = Record<Name, string>;

const after = (separator: string, words: string): string => words && separator + words;
const aside = (words: string): string => words && ` (${words})`;
const told = (_: string, { detail }: With<'detail'>): string => detail;
const ofMember = (name: string, { detail }: With<'problem' | 'detail'>): string =>
  `${name}: ${detail}`;
const unknown = (what: string, { host, agent }: With<'host' | 'agent'>): string =>
  `nothing is known about ${what}: the agent of ${host} ${agent === 'heard' ? 'has not reported on it yet' : 'does not report'}`;

const UNITS = [
  ['days', 86_400],
  ['h', 3_600],
  ['min', 60],
] as const;
function roughly(seconds: number): string {
  const [unit, size] = UNITS.find(([, one]) => seconds >= 2 * one) ?? ['s', 1];
  return `${Math.round(seconds / size)} ${unit}`;
}

type Holder = With<'holder' | 'pid' | 'name' | 'state'>;
const heldBy = ({ holder, pid, name, state }: Holder): string =>
  holder &&
  `, behind ${pid ? `process ${pid} (${name}, ${state})` : `the prepared transaction ${name}`}`;

/** What keeps a replica from being recloned. */
export const SHARING_OBSTACLES = {
  clients: 'a direct client, a long transaction or a session that cannot move has stayed on it',
  futile: 'its last clone shared too little from the start',
  backup: 'a backup or a foreign WAL receiver reads from it',
  quorum: 'commits need its vote',
  'other-replicas': 'another replica has to come back first',
  slots: 'it has replication slots that are still needed',
  'not-replaying': 'it does not replay WAL',
  primary: 'the primary is unavailable or damaged',
  'volume-full': 'the volume is too full for a new clone',
  paused: 'the cluster is paused',
  restore: 'a restore or an upgrade is in progress',
  'standby-site': 'a standby site reclones only on request',
};
export type SharingObstacle = keyof typeof SHARING_OBSTACLES;

/** Why an agent does not report although its machine runs, and what to do. */
const SILENCES = {
  ended: [
    'its machine answers, but the agent is not running',
    'run `pgorbit up` on that machine, and read its agent.log if the agent does not start',
  ],
  hangs: [
    'its machine answers, so the agent hangs, or its port is blocked',
    "read agent.log on that machine, and check its disk, its load and the agent's port",
  ],
  'read-only': [
    'its machine answers, but its disk has become read-only',
    'repair the file system on that machine, mount it again, and run `pgorbit up` there',
  ],
} as const;
export type SilenceCause = keyof typeof SILENCES;

/** Undefined without a cause, and for one of a later release. */
export function explainSilence(cause = ''): { why: string; advice: string } | undefined {
  if (!Object.hasOwn(SILENCES, cause)) return undefined;
  const [why, advice] = SILENCES[cause as SilenceCause];
  return { why, advice };
}

/** The end of a sentence that says that an agent does not answer. */
export const becauseOf = (cause?: string): string => after(': ', explainSilence(cause)?.why ?? '');

export const NEEDS_PERSON = "pgorbit can't mend this by itself";
export const RETRIES = 'pgorbit keeps trying';
const SEE_STATUS = '`pgorbit status` shows the details';

/** How long a reason lasts before its alert is sent, what pgorbit does, and what a person should do. */
type Advice = [hold: 'brief' | 'usual' | 'long', action: string, advice: string];
type Message = (subject: string, parameters: never) => string;

/**
 * A reason's usual severity, its runbook and its way of alerting, followed by its message.
 *
 * - `planned`: somebody has asked for this outage, so no alert is sent.
 * - `outage`: the alert `group-down` is sent without the message, which may quote a query.
 * - `quoted-outage`: that alert includes the message, which never has the error of a server.
 * - `no-alert`: nothing is sent, unless another part of the status has an alert for the same cause.
 * - `alert`: an alert with the reason's code and message is sent.
 * - `host-alert`: the same, but the subject is a host, and the alert stays open while it is silent.
 */
type Row =
  | [['down', Runbook | null, 'planned' | 'outage' | 'quoted-outage'], Message]
  | [['degraded' | 'notice', Runbook | null, 'no-alert'], Message]
  | [['degraded' | 'notice', Runbook, 'alert' | 'host-alert'], Message, Advice];

export const REASONS = {
  stopped: [['down', null, 'planned'], () => 'the cluster was stopped by `pgorbit down`'],
  'declared-lost': [
    ['down', 'the-cluster-was-declared-lost', 'outage'],
    (successor, { at }: With<'at'>) =>
      `this cluster stays stopped: it was declared lost at ${at}, and the cluster ${successor} has taken its place`,
  ],
  'group-creating': [['down', null, 'planned'], () => 'the group is still being created'],
  'primary-creating': [['down', null, 'planned'], () => 'the first member is being created'],
  upgrading: [['down', null, 'planned'], () => 'a major upgrade is in progress'],
  'upgraded-data-away': [
    ['down', 'no-writes', 'quoted-outage'],
    (name, { host }: With<'host'>) =>
      `only ${name} has the upgraded data, and the agent of ${host} does not report; if that host is lost, \`pgorbit upgrade --rollback --accept-loss\` returns to the old version`,
  ],
  restoring: [['down', null, 'planned'], () => 'a restore is switching to the restored data'],
  'restore-incomplete': [
    ['down', 'no-writes', 'quoted-outage'],
    () =>
      'a restore was not completed: run `pgorbit restore --in-place` again, or `pgorbit restore --undo`',
  ],
  electing: [
    ['down', 'no-writes', 'outage'],
    (_, { term, detail }: With<'term' | 'detail'>) =>
      `a primary is being elected in term ${term}: ${detail}`,
  ],
  promoting: [
    ['down', 'no-writes', 'quoted-outage'],
    (name, { term, failed }: With<'term' | 'failed'>) =>
      `${name} is being promoted in term ${term}${failed === '0' ? '' : `; ${failed === '1' ? 'one try has' : `${failed} tries have`} failed, as \`pgorbit events\` tells`}`,
  ],
  'primary-stopped': [
    ['down', null, 'planned'],
    (name) => `the primary ${name} is stopped on request`,
  ],
  'primary-stalled': [['down', 'no-writes', 'quoted-outage'], ofMember],
  'writes-refused': [['down', 'no-writes', 'quoted-outage'], ofMember],
  'primary-failed': [
    ['down', 'no-writes', 'outage'],
    (name, { detail }: With<'detail'>) => `the primary ${name} does not accept writes: ${detail}`,
  ],
  'primary-unknown': [
    ['down', 'no-writes', 'quoted-outage'],
    (name, where: With<'host' | 'agent' | 'follows'>) =>
      unknown(
        where.follows ? `${name}, which follows ${where.follows}` : `the primary ${name}`,
        where,
      ),
  ],
  'no-successor': [['down', 'no-writes', 'outage'], told],
  'no-quorum': [
    ['down', 'no-writes', 'quoted-outage'],
    (name, { needed, voters, streaming }: With<'needed' | 'voters' | 'streaming'>) =>
      `no commit is acknowledged: ${name} waits for ${needed} of ${voters}, and ${streaming ? `${streaming} alone` : 'none'} ${streaming.includes(',') ? 'stream' : 'streams'}; reads still work`,
  ],
  'handing-over': [['down', null, 'planned'], (peer) => `this site hands over to ${peer}`],
  'taking-over': [
    ['down', null, 'planned'],
    () =>
      'this site is the primary one, and the group gets a primary as soon as a member has all that was handed over',
  ],
  'not-following': [
    ['down', 'a-member-does-not-run', 'outage'],
    (name, { follows, state, error }: With<'follows' | 'state' | 'error'>) =>
      `${name}, which follows ${follows}, is ${state}${aside(error)}`,
  ],
  'no-leader': [['down', 'two-machines-are-lost', 'outage'], told],
  'certificate-invalid': [['down', 'certificates-are-not-valid', 'outage'], told],

  'manifest-changed': [['degraded', null, 'no-alert'], () => 'the manifest has just been changed'],
  'primary-unwatched': [
    ['degraded', 'one-machine-is-lost', 'no-alert'],
    (name, { host }: With<'host'>) =>
      `the agent of ${host} does not report; its primary ${name} is still running: replicas stream from it`,
  ],
  'member-stopped': [['degraded', null, 'no-alert'], (name) => `${name} is stopped on request`],
  'member-unknown': [['degraded', 'one-machine-is-lost', 'no-alert'], unknown],
  'member-not-streaming': [
    ['degraded', 'a-member-does-not-run', 'no-alert'],
    (name, { state, error }: With<'state' | 'error'>) => `${name} is ${state}${aside(error)}`,
  ],
  'member-problem': [['degraded', null, 'no-alert'], ofMember],
  'member-not-voting': [
    ['degraded', 'a-replica-is-behind', 'no-alert'],
    (name, { lagBytes }: With<'lagBytes'>) =>
      `${name} does not vote yet${lagBytes && `: it lacks ${lagBytes} bytes of WAL`}`,
  ],
  'member-leaving': [
    ['degraded', null, 'no-alert'],
    (name, { awaits }: With<'awaits'>) =>
      `${name} is being removed${awaits && `, which waits for the agent of ${awaits} (if its machine is lost, run \`pgorbit host remove ${awaits} --force\`)`}`,
  ],
  'voters-changing': [
    ['degraded', null, 'no-alert'],
    (_, { to }: With<'to'>) => `the voters change to ${to || 'none'}`,
  ],
  'voters-unchosen': [
    ['degraded', null, 'no-alert'],
    (_, { commit }: With<'commit'>) =>
      commit === 'quorum'
        ? 'commits do not wait for a quorum yet: they will once a majority of the voters streams and has caught up'
        : 'the voters are still being chosen',
  ],
  'loss-open': [
    ['degraded', 'after-a-failover', 'alert'],
    (group) =>
      `group ${group} may have lost commits in a forced promotion, so that transactions may be on only some of their nodes; check the data, and then run \`pgorbit verify --accept-loss\``,
    ['brief', NEEDS_PERSON, 'check the data, and then run `pgorbit verify --accept-loss`'],
  ],
  'router-unknown': [
    ['degraded', 'one-machine-is-lost', 'no-alert'],
    (host, { name, agent }: With<'name' | 'agent'>) =>
      unknown(`${name || 'the router'} on ${host}`, { host, agent }),
  ],
  'router-closed': [
    ['degraded', 'a-port-is-closed', 'host-alert'],
    (host, { name, error }: With<'name' | 'error'>) =>
      `${name || 'the router'} on ${host} accepts no clients${after(': ', error)}`,
    ['long', RETRIES, SEE_STATUS],
  ],
  'pgbouncer-full': [
    ['degraded', 'too-many-connections', 'host-alert'],
    (host) => `new clients of PgBouncer on ${host} wait, because sessions have all its connections`,
    [
      'usual',
      NEEDS_PERSON,
      'close sessions, or raise max_connections or `connections` of `pgbouncer`',
    ],
  ],
  'pgbouncer-mode-unwritten': [
    ['degraded', null, 'no-alert'],
    () =>
      "PgBouncer pools transactions, so a session's state reaches other clients: write `mode: session` in `pgbouncer`, or `mode: transaction` to keep that",
  ],
  'pgbouncer-vulnerable': [
    ['degraded', null, 'no-alert'],
    (hosts, { version, cves }: With<'version' | 'cves'>) =>
      `PgBouncer ${version} on ${hosts} can let one role act as any other (${cves}): upgrade and restart it, or list that in \`cves\` of \`pgbouncer\``,
  ],
  'pgbouncer-trusted': [
    ['degraded', null, 'no-alert'],
    (_, { rule }: With<'rule'>) =>
      `the rule \`${rule}\` lets PgBouncer's clients of a dropped role act as the next role of that name: replace \`trust\``,
  ],
  'access-loose': [
    ['degraded', null, 'no-alert'],
    (group, { detail }: With<'detail'>) =>
      `group ${group} keeps the looser access rules of an earlier release, because ${detail}`,
  ],
  'certificate-unverified': [
    ['degraded', null, 'no-alert'],
    (file, { why }: With<'why'>) => (why.includes(file) ? why : `${file} is not verified: ${why}`),
  ],
  'archive-failing': [
    ['degraded', 'archiving-fails', 'no-alert'],
    (to, { error }: With<'error'>) => `WAL is not archived${to && ` to ${to}`}: ${error}`,
  ],
  'backup-problem': [['degraded', 'a-backup-fails', 'no-alert'], told],
  'adoption-problem': [['degraded', null, 'no-alert'], told],
  'name-problem': [
    ['degraded', 'a-port-is-closed', 'alert'],
    told,
    ['long', RETRIES, "correct the host's name in DNS or in /etc/hosts"],
  ],
  'port-closed': [['degraded', 'a-port-is-closed', 'alert'], told, ['long', RETRIES, SEE_STATUS]],
  'peer-silent': [
    ['degraded', 'the-other-site-does-not-answer', 'alert'],
    (peer) => `${peer} does not answer`,
    ['long', RETRIES, 'look at the other site, and at the network between them'],
  ],
  'agent-silent': [
    ['degraded', 'one-machine-is-lost', 'no-alert'],
    (host, { cause }: With<'cause'>) => `the agent of ${host} does not answer${becauseOf(cause)}`,
  ],
  'descriptors-used-up': [
    ['degraded', 'a-port-is-closed', 'host-alert'],
    (host, { programs }: With<'programs'>) =>
      `on ${host}, the file descriptors of ${programs} are used up`,
    [
      'usual',
      NEEDS_PERSON,
      'end connections that nobody needs, or raise the limit (`LimitNOFILE`, `ulimit -n`)',
    ],
  ],
  other: [['degraded', null, 'no-alert'], told],

  paused: [
    ['notice', null, 'no-alert'],
    (_, { since }: With<'since'>) => `the cluster is paused since ${since}`,
  ],
  'no-failover': [
    ['notice', null, 'no-alert'],
    (group, { commit }: With<'commit'>) =>
      `if the machine of its primary is lost, group ${group} stays down, because a replica may lack the last commits; for a failover, ${commit === 'chosen' ? 'give it three voters on three machines with `pgorbit add logger`, and let it commit by quorum' : 'add a voter on a third machine with `pgorbit add logger`'}`,
  ],
  'voters-together': [
    ['notice', null, 'no-alert'],
    (group, { host }: With<'host'>) =>
      `if ${host} is lost, group ${group} stays down, because its other voters are no majority; put its voters on three machines`,
  ],
  'access-due': [
    ['notice', null, 'no-alert'],
    (group) =>
      `group ${group} gets stricter access rules once all agents are upgraded, and no client is in the way`,
  ],
  'certificate-unread': [
    ['notice', null, 'no-alert'],
    (file) => `the certificate ${file} is verified once every host has read it`,
  ],
  'quorum-due': [
    ['notice', null, 'no-alert'],
    (group) =>
      `group ${group} switches to quorum commit once all agents are upgraded; until then it stays down if the machine of its primary is lost`,
  ],
  'change-stuck': [['notice', 'a-change-does-not-end', 'no-alert'], told],
  'volume-full': [
    ['notice', 'a-full-disk', 'alert'],
    told,
    ['brief', NEEDS_PERSON, 'free space on it, or run `pgorbit volume grow`'],
  ],
  'sharing-lost': [
    ['notice', null, 'no-alert'],
    (name, { percent, cause }: With<'percent'> & { cause: SharingObstacle }) =>
      `${name} has ${percent} % of its data to itself, and is not recloned, because ${SHARING_OBSTACLES[cause]}`,
  ],
  'lock-waits': [
    ['notice', 'locks-and-old-transactions', 'no-alert'],
    (member, { sessions, seconds, ...holder }: With<'sessions' | 'seconds'> & Holder) =>
      `${sessions === '1' ? '1 session has' : `${sessions} sessions have`} waited up to ${seconds} s for a lock on ${member}${heldBy(holder)}; see \`pgorbit top\``,
  ],
  'consumer-waits': [
    ['notice', 'a-consumer-is-stuck', 'alert'],
    (slot, { members }: With<'members'>) =>
      `the consumer of the slot ${slot} gets no changes: it waits for ${members}, because a failover could otherwise lose what it has received`,
    [
      'long',
      'pgorbit keeps the WAL up to max_slot_wal_keep_size',
      'bring these members back, or remove them',
    ],
  ],
  'certificate-expiring': [
    ['notice', 'a-certificate-expires', 'host-alert'],
    (host, { certificate, expires }: With<'certificate' | 'expires'>) =>
      `${certificate} on ${host} is valid only until ${expires}`,
    [
      'brief',
      'pgorbit has not renewed it',
      'run `pgorbit rotate certificates`, with `--ca` for the authority; replace a file of your own, and run `pgorbit reload`',
    ],
  ],
  'certificate-refused': [
    ['notice', 'a-certificate-expires', 'host-alert'],
    (host, { why }: With<'why'>) =>
      `on ${host}, clients still get the former certificate, because ${why}`,
    ['long', 'pgorbit keeps the former one', 'replace the files'],
  ],
  'link-cut': [
    ['notice', 'a-link-is-broken', 'host-alert'],
    (host, { other, via }: With<'other' | 'via'>) =>
      `the link between ${host} and ${other} is broken; their agents talk through ${via}, but their servers and routers can't reach each other`,
    ['brief', 'pgorbit keeps the primary', 'mend the network between them'],
  ],
  'clock-differs': [
    ['notice', 'a-clock-is-wrong', 'host-alert'],
    (host, { seconds, others }: With<'seconds' | 'others'>) =>
      `the clock of ${host} is ${roughly(Math.abs(Number(seconds)))} ${Number(seconds) > 0 ? 'ahead of' : 'behind'} that of ${others}`,
    ['long', NEEDS_PERSON, 'set the clock, and keep it synchronized by NTP'],
  ],
  'notify-failing': [
    ['notice', null, 'no-alert'],
    (host, { target, error }: With<'target' | 'error'>) =>
      `${host} can't notify ${target}: ${error}`,
  ],
  'credentials-known': [
    ['notice', 'one-machine-is-lost', 'no-alert'],
    (hosts) => `machines that have left as ${hosts} still know valid credentials`,
  ],
} satisfies Record<string, Row>;

export type ReasonCode = keyof typeof REASONS;

type Handling = { runbook: Runbook | null; alerting: Row[0][2]; advice: Advice | undefined };

/** Undefined for the code of a problem or an alert, and for a reason of a later release. */
export function handlingOf(code: string): Handling | undefined {
  if (!Object.hasOwn(REASONS, code)) return undefined;
  const [[, runbook, alerting], , advice]: Row = REASONS[code as ReasonCode];
  return { runbook, alerting, advice };
}

export const healthReason = object({
  code: described(word<ReasonCode>(), 'a later release may add codes'),
  severity: described(word<Severity>(), 'down, degraded or notice'),
  subject: described(text, 'the member, host, volume or other site; empty if there is none'),
  parameters: map(text),
  message: text,
});
export type Reason = TypeOf<typeof healthReason>;

/** The compiler asks for the subject and the parameters that the code's message needs. */
export function reason<Code extends ReasonCode>(
  code: Code,
  ...about: Parameters<(typeof REASONS)[Code][1]>
): Reason {
  const [subject = '', parameters = {}] = about as [string?, Reason['parameters']?];
  const [[severity], words] = REASONS[code];
  return { code, severity, subject, parameters, message: words(subject, parameters as never) };
}

export interface Health {
  state: 'healthy' | 'degraded' | 'down';
  reason: string;
  reasons: Reason[];
}

/** The worst reason decides the state. */
export function healthOf(reasons: Reason[]): Health {
  const faults = reasons.filter(({ severity }) => severity !== 'notice');
  const isDown = faults.some(({ severity }) => severity === 'down');
  return {
    state: isDown ? 'down' : faults.length > 0 ? 'degraded' : 'healthy',
    reason: faults.map(({ message }) => message).join('; '),
    reasons,
  };
}

/** For a reason that makes a group `down` only if its primary can't be expected to work. */
export const degradedIf = (mayWork: boolean, found: Reason): Reason =>
  mayWork ? { ...found, severity: 'degraded' } : found;
