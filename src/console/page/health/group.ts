/** Puts a group's health into words: what is wrong, what still works, and what to do. Pure. */
import { proxiesOf } from '../../../contract/proxies.ts';
import type { GroupStatus, MemberStatus } from '../../../model/api.ts';
import type { ChangeOfPrimary, Live } from '../../../model/live.ts';
import type { Level } from '../common/marks.tsx';
import { largestLag, memberLevel, memberWords } from '../common/member.ts';
import { moment, age, duration, list } from '../format.ts';
import {
  failedRouters,
  isOpen,
  isShut,
  readersOf,
  unwatchedWriterOf,
  writerOf,
} from './clients.ts';
import { t } from './texts.ts';
import { becauseOf, reason, type Reason, type ReasonCode } from '../../../model/health.ts';
import { groupReasons } from '../../../decide/health/compat.ts';
import { reasonText, reasonWords } from './reasons.ts';
import { lockVerdict } from '../views/activity/verdict.ts';

export interface Health {
  /** Names the situation. It does not change with a running time, as `head` does. */
  kind: string;
  level: Level;
  head: string;
  /** Sentences, of which the last may lead to `command`. */
  text: string[];
  command?: string;
  /** The agents' own words, which are in English. */
  detail?: string;
  /** The gist of `detail` in the page's language. */
  gist?: string;
}

export type Verdict = Omit<Health, 'kind'>;

export interface Scene {
  live: Live;
  /** For how long each silent host has been so, if the page has seen it fall silent. */
  silentMs: Readonly<Record<string, number>>;
  now: number;
}

/** The first rule that gives a verdict decides. */
export type Rules<Subject> = Record<string, (subject: Subject) => Verdict | null>;

export function judge<Subject>(rules: Rules<Subject>, subject: Subject): Health | null {
  for (const [kind, rule] of Object.entries(rules)) {
    const verdict = rule(subject);
    if (verdict !== null) return { kind, ...verdict };
  }
  return null;
}

/** Names of clusters, groups and members need no quotes. */
export const command = ({ status }: Live, words: string): string =>
  `pgorbit ${words} --cluster ${status.cluster}`;

export const START_AGENTS = 'pgorbit agent --background';

/** After a failover, the sentence says for this long why the old primary is away. */
const RECENT_MS = 600_000;
/** For this long after a change of the primary, a report may be from before it. */
const REROUTING_MS = 5_000;

type Look = Scene & { group: GroupStatus };

/** What to do about a reason: a sentence, and the command to which it leads. */
const ADVICE: Partial<Record<ReasonCode, (found: Reason) => [text: string, command?: string]>> = {
  stopped: () => [t().stoppedText, 'up'],
  'group-creating': () => [t().bySelf],
  'primary-creating': () => [t().bySelf],
  'archive-failing': () => [t().archiveText],
  'backup-problem': () => [t().backupsText, 'backup verify'],
  'peer-silent': () => [t().peerText],
  paused: ({ parameters }) => [t().pausedText(moment(parameters['since']!, 'min')), 'resume'],
  'volume-full': () => [t().volumeText, 'volume du'],
  'credentials-known': () => [t().credentialsText, 'rotate credentials'],
};

/** Puts a reason into words. Without advice of its own, it points to the events. */
export function verdictOn(live: Live, found: Reason, level: Level = 'warn'): Verdict {
  const [text, words] = ADVICE[found.code]?.(found) ?? [t().readEvents, 'events'];
  const head = reasonWords(found);
  return { level, head, text: [text], ...(words && { command: command(live, words) }) };
}

function saying({ live, group }: Look, level: Level, ...codes: ReasonCode[]): Verdict | null {
  const found = groupReasons(group).find(({ code }) => codes.includes(code));
  return found ? verdictOn(live, found, level) : null;
}

const RULES: Rules<Look> = {
  stopped: (look) => saying(look, 'warn', 'stopped', 'declared-lost'),
  restoring: ({ group }) =>
    group.restore === undefined || group.restore.step === 'prepare'
      ? null
      : {
          level: 'work',
          head: reasonWords(
            reason(group.restore.purpose === 'upgrade' ? 'upgrading' : 'restoring'),
          ),
          text: [t().restoringText],
          detail: group.restore.doing,
        },
  changing: primaryChanges,
  creating: (look) =>
    look.group.members.every(({ error }) => error === null)
      ? saying(look, 'work', 'group-creating', 'primary-creating')
      : null,
  promoting,
  down,
  rerouting,
  shut: ({ live, group }) =>
    isShut(live, group)
      ? {
          level: 'bad',
          head: t().shut,
          text: [t().shutText],
          command: routerLog(live, group),
          ...reported(group),
        }
      : null,
  silent: (look) =>
    silence(
      look,
      [...look.group.members, ...proxiesOf(look.group)].map(({ host }) => host),
      look.group,
    ),
  member: illMembers,
  router: ({ live, group }) => {
    const names = failedRouters(live, group).map((one) =>
      one.kind === 'router' ? t().routerOn(one.host) : one.label,
    );
    return names.length === 0
      ? null
      : impaired(live, group, t().router(list(names), names.length > 1), {
          text: [t().readLog],
          command: routerLog(live, group),
        });
  },
  locks: ({ group }) => lockVerdict(group),
};

export function groupHealth(scene: Scene, group: GroupStatus): Health {
  const ruled = judge(RULES, { ...scene, group });
  if (ruled !== null) return ruled;
  const { live } = scene;
  const { site, change } = live.status;
  const reasons = groupReasons(group, site);
  const found = reasons.find(({ code }) => code in ADVICE) ?? reasons[0];
  if (found === undefined) return { kind: 'healthy', ...healthy(live, group) };
  const isPassing = !(found.code in ADVICE) && change?.state === 'running' && !change.stuck;
  const { head, ...advice }: Verdict = isPassing
    ? { level: 'work', head: t().changing, text: [t().bySelf] }
    : verdictOn(live, found);
  return { kind: isPassing ? 'change' : found.code, ...impaired(live, group, head, advice) };
}

/** Says that clients are served only if that is known. */
export function andServed(live: Live, head: string, groups = live.status.groups): string {
  const served =
    groups.length > 0 && groups.every((group) => writerOf(group) && isOpen(live, group));
  return served ? t().both(head, t().goOn) : head;
}

const reported = (group: GroupStatus): Pick<Health, 'detail' | 'gist'> => ({
  detail: group.reason,
  gist: reasonText(group),
});

function impaired(
  live: Live,
  group: GroupStatus,
  head: string,
  advice: Pick<Health, 'text' | 'command'>,
): Verdict {
  return { level: 'warn', head: andServed(live, head, [group]), ...reported(group), ...advice };
}

function reads(live: Live, group: GroupStatus): string {
  const readers = isShut(live, group) ? [] : readersOf(group);
  return readers.length === 0 ? t().noReads : t().readsGoOn(namesOf(readers));
}

const namesOf = (members: readonly MemberStatus[]): string =>
  members.length > 4 ? t().members(members.length) : list(members.map(({ name }) => name));

const pathOf = ({ status }: Live, group: GroupStatus, name: string): string =>
  status.groups.length > 1 ? `${group.name}/${name}` : name;

function routerLog(live: Live, group: GroupStatus): string {
  return command(live, `logs ${pathOf(live, group, failedRouters(live, group)[0]!.label)}`);
}

function primaryChanges({ live, group }: Look): Verdict | null {
  const change = live.changing[group.name];
  if (change === undefined) return null;
  const { kind, from, to, phase, waitingMs, keepsCommits } = change;
  const isElection = phase.name === 'detect' || phase.name === 'elect';
  const waits = phase.name === 'checkpoint' ? t().stillWrites : t().writesWait;
  return {
    level: kind === 'failover' ? 'bad' : 'work',
    head:
      kind === 'switchover'
        ? t().switchover(from, to)
        : isElection || to === from
          ? t().election(from)
          : t().failover(from, to),
    text: [
      waitingMs === null || waitingMs < 1000 ? waits : t().waitedFor(age(waitingMs)),
      reads(live, group),
      keepsCommits ? t().keeps : t().mayLose,
    ],
    // What holds a long change up is in the reason.
    ...((waitingMs ?? Infinity) > 10_000 && group.state === 'down' && reported(group)),
  };
}

/** The agents record a new primary a moment before it reports that it takes writes. */
function promoting({ live, group, now }: Look): Verdict | null {
  const last = live.changes[group.name]?.latest.at(-1);
  if (last?.term !== group.term || now - Date.parse(last.time) >= REROUTING_MS) return null;
  const { state, error } = group.members.find(({ name }) => name === group.primary) ?? {};
  if (state !== 'promoting' || error !== null) return null;
  const isFailover = last.kind === 'failover';
  return {
    level: isFailover ? 'bad' : 'work',
    head: (isFailover ? t().failover : t().switchover)(last.from, last.to),
    text: [t().writesWait, reads(live, group)],
  };
}

function rerouting({ live, group, now }: Look): Verdict | null {
  const last = live.changes[group.name]?.latest.at(-1);
  const failed = failedRouters(live, group);
  const isRecent = last?.term === group.term && now - Date.parse(last.time) < REROUTING_MS;
  return isRecent && failed.length > 0 && failed.every(({ pid }) => pid !== null)
    ? { level: 'work', head: t().tookOver(last.to, last.from), text: [t().routersFollow] }
    : null;
}

function down({ live, group }: Look): Verdict | null {
  if (group.state !== 'down') return null;
  const { site, paused } = live.status;
  const primary = group.members.find(({ name }) => name === group.primary);
  const ill = [primary ?? [], group.members].flat().find((one) => memberLevel(one) !== 'ok');
  const advice = ill ? adviceOn(live, group, ill) : null;
  const resume = { text: [t().pausedShort], command: command(live, 'resume') };
  const events = { text: [t().readEvents], command: command(live, 'events') };
  const helps = advice !== null && (advice.command ?? cureOf(ill!)) !== undefined;
  const chosen = paused && ill?.stoppedSince === undefined ? resume : helps ? advice : events;
  const cause = group.reasons?.slice(0, 1).map((first) => t().cause(reasonWords(first))) ?? [];
  return {
    level: 'bad',
    head: site?.role === 'standby' ? t().noFollowing : t().noWrites(group.primary),
    ...chosen,
    text: [...cause, reads(live, group), ...chosen.text],
    ...reported(group),
  };
}

/** @param hosts those that matter; without `group`, they have no members */
export function silence(
  scene: Scene,
  hosts: readonly string[],
  group?: GroupStatus,
): Verdict | null {
  const { live, silentMs } = scene;
  const silent = live.status.agents
    .filter(({ host, state }) => state === 'unreachable' && hosts.includes(host))
    .map(({ host }) => host);
  if (silent.length === 0) return null;
  const times = silent.flatMap((host) => silentMs[host] ?? []);
  const since = times.length === silent.length ? age(Math.min(...times)) : null;
  const causes = live.status.agents.flatMap(({ host, cause }) =>
    cause !== undefined && silent.includes(host) ? host + becauseOf(cause) : [],
  );
  const unwatched = group?.members.filter(({ host }) => silent.includes(host)) ?? [];
  const primary = group && unwatchedWriterOf(group);
  const replaced = unwatched.flatMap(
    (one) => replacementOf({ ...scene, group: group! }, one) ?? [],
  );
  return {
    level: 'warn',
    head: andServed(
      live,
      t().silent(list(silent), silent.length > 1, since),
      group ? [group] : live.status.groups,
    ),
    text: [
      ...replaced.map(({ to, from }) => t().sentence(t().tookOver(to, from))),
      ...(primary ? [t().stillRuns(primary.name)] : []),
      ...(unwatched.length > 0 ? [t().unwatched(namesOf(unwatched))] : []),
      t().startAgent(list(silent)),
    ],
    ...(causes.length > 0 && { detail: causes.join('; ') }),
    command: START_AGENTS,
  };
}

/** The recent change in which the member ceased to be the primary, if it has not come back since. */
function replacementOf(
  { live, group, now }: Look,
  member: MemberStatus,
): ChangeOfPrimary | undefined {
  const last = live.changes[group.name]?.latest.at(-1);
  if (last?.term !== group.term || last.from !== member.name) return undefined;
  const isBack = last.phases.some(({ name }) => name === 'rejoin');
  return isBack || now - Date.parse(last.time) > RECENT_MS ? undefined : last;
}

function illMembers(look: Look): Verdict | null {
  const { live, group } = look;
  const ill = group.members.filter((member) => memberLevel(member) !== 'ok');
  const worst = ill.find((member) => memberLevel(member) !== 'work') ?? ill[0];
  if (worst === undefined) return null;
  const advice = adviceOn(live, group, worst);
  const works = worst.state === 'running' || worst.state === 'streaming';
  const level = memberLevel(worst) === 'work' ? 'work' : 'warn';
  const several = level === 'work' ? t().busy(namesOf(ill)) : t().ill(namesOf(ill), ill.length > 1);
  const what = ill.length > 1 || works ? several : t().member(worst.name, memberWords(worst));
  const last = works || worst.stoppedSince !== undefined ? undefined : replacementOf(look, worst);
  if (last === undefined) return { ...impaired(live, group, what, advice), level };
  const took = t().tookOver(last.to, last.from);
  return {
    ...impaired(live, group, took, advice),
    ...(last.waitedMs !== null && { head: t().both(took, t().waited(duration(last.waitedMs))) }),
    text: [t().sentence(what), ...advice.text],
    level: last.kind === 'failover' ? 'warn' : level,
  };
}

function adviceOn(
  live: Live,
  group: GroupStatus,
  member: MemberStatus,
): Pick<Health, 'text' | 'command'> {
  const path = pathOf(live, group, member.name);
  if (member.stoppedSince !== undefined || (member.state === 'stopped' && live.status.paused))
    return { text: [t().startIt(member.name)], command: command(live, `start ${path}`) };
  if (member.state === 'unknown')
    return { text: [t().startAgent(member.host)], command: START_AGENTS };
  if (memberLevel(member) === 'work') return { text: [t().bySelf] };
  const cure = cureOf(member);
  if (cure !== undefined) return { text: [t().cure(cure)] };
  return {
    text: [...(member.state === 'failed' ? [t().triesAgain] : []), t().readLogOf(member.name)],
    command: command(live, `logs ${path}`),
  };
}

/** The hint of the problem, if that is all that is wrong with a member that runs. */
const cureOf = ({ error, pid, problems }: MemberStatus): string | undefined =>
  error === null && pid !== null
    ? problems.find(({ level }) => level === 'warning')?.hint
    : undefined;

function healthy(live: Live, group: GroupStatus): Verdict {
  const { site } = live.status;
  if (group.primary === null)
    return {
      level: 'ok',
      head: t().healthyStandby(site?.peer.cluster ?? ''),
      text: [t().standbyText],
    };
  const head = t().healthy(group.primary);
  const others = group.members.filter(({ name }) => name !== group.primary);
  if (others.length === 0) return { level: 'ok', head, text: [t().alone] };
  const lag = largestLag(others);
  const [names, many] = [namesOf(others), others.length > 1];
  return {
    level: 'ok',
    head:
      lag === 0
        ? t().upToDate(head, names, many)
        : t().follow(head, names, many, lag === null ? null : duration(lag)),
    text: [],
  };
}
