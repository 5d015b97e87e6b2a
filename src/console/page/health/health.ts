/** The cluster's health in a sentence. It is `ok` only if the status is new and has no trouble. Pure. */
import type { GroupStatus, StatusDocument } from '../../../model/api.ts';
import type { Level } from '../common/marks.tsx';
import { age, list } from '../format.ts';
import {
  verdictOn,
  andServed,
  command,
  groupHealth,
  judge,
  silence,
  START_AGENTS,
  type Health,
  type Rules,
  type Scene,
} from './group.ts';
import { t } from './texts.ts';
import { clusterReasons } from '../../../decide/health/compat.ts';
import { stepOf } from '../../../decide/health/reasons.ts';

/** Why the page has no news. */
export interface Outage {
  /** `host`: the console does not answer. `leader`: it does, and says that no agent leads. */
  lost: 'host' | 'leader' | 'news';
  /** The host that serves the console. */
  host: string;
  forMs: number;
  /** Without a leader: which agents answer that host, and which servers run on its machine. */
  local?: Pick<StatusDocument, 'agents' | 'groups'> | null;
}

/** An election takes less time than this. */
const ELECTION_MS = 6000;

export function outageHealth(
  { lost, host, forMs, local }: Outage,
  live: Scene['live'] | null,
): Health {
  const kind = `no-${lost}`;
  if (lost === 'news')
    return { kind, level: 'unknown', head: t().old(age(forMs)), text: [t().oldText] };
  if (lost === 'host')
    return {
      kind,
      level: 'unknown',
      head: t().noContact(host, live === null ? null : age(forMs)),
      text: [t().noContactText],
      command: live === null ? 'pgorbit status' : command(live, 'status'),
    };
  const agents = local?.agents ?? [];
  const silent = agents.filter(({ state }) => state === 'unreachable');
  const voters = agents.filter(({ voter }) => voter);
  const lacksMajority =
    voters.length > 0 && silent.filter(({ voter }) => voter).length * 2 >= voters.length;
  if (!lacksMajority && forMs < ELECTION_MS)
    return { kind: 'election', level: 'unknown', head: t().electing, text: [t().noLeaderText] };
  const names = list(silent.map((agent) => agent.host));
  const groups = live?.status.groups ?? [];
  const stopped = groups.filter((group) => hasStopped(group, local?.groups ?? []));
  const primaries = stopped.map(({ name, primary }) =>
    groups.length > 1 ? `${name}/${primary}` : primary!,
  );
  const isSuspended = local?.groups.some(({ members }) =>
    members.some(({ state }) => state === 'suspended'),
  );
  const runsOn = groups.some(({ storage }) => storage === 'local') ? t().leaseEnds : t().runsOn;
  const hasReaders = stopped.some(({ members }) =>
    members.some(
      (one) => one.role === 'replica' && !silent.some((agent) => agent.host === one.host),
    ),
  );
  const state =
    stopped.length === 0
      ? [runsOn]
      : [
          hasReaders ? t().mayRead : t().noneKnown,
          ...(lacksMajority ? [t().mayBeCutOff(host)] : []),
        ];
  return {
    kind: stopped.length === 0 ? kind : 'no-primary',
    level: 'bad',
    head:
      stopped.length === 0
        ? t().noLeader(groups.length === 1 ? groups[0]!.primary : null)
        : t()[isSuspended ? 'noLeaderSuspended' : 'noLeaderStopped'](
            list(primaries),
            primaries.length > 1,
          ),
    text: [
      lacksMajority ? t().noMajority(names, silent.length > 1) : t().noLeaderText,
      ...(groups.length > 0 ? state : []),
      silent.length > 0 ? t().startAgent(names) : t().startAgents,
    ],
    command: START_AGENTS,
  };
}

/** Whether the last known primary is seen to be stopped or suspended, and no other is seen in its place. */
function hasStopped({ name, primary }: GroupStatus, seen: readonly GroupStatus[]): boolean {
  const here = seen.find((group) => group.name === name);
  return (
    (here?.primary === null || here?.primary === primary) &&
    here.members.some((one) => one.name === primary && ['stopped', 'suspended'].includes(one.state))
  );
}

/** What concerns no single group. */
function ownHealth(scene: Scene): Health | null {
  const { live } = scene;
  if (live.status.groups.length === 0) {
    const text = [t().noGroupText];
    return { kind: 'empty', level: 'work', head: t().noGroup, text, command: 'pgorbit up' };
  }
  const [found] = clusterReasons(live.status);
  if (found === undefined) return judge(WORK, scene);
  const { code: kind, parameters } = found;
  const hosts = live.status.agents.map(({ host }) => host);
  const silent = kind === 'agent-silent' && silence(scene, hosts);
  if (silent) return { kind: 'silent', ...silent };
  const verdict = { kind, ...verdictOn(live, found) };
  if (kind === 'paused' || kind === 'credentials-known') return verdict;
  return { ...verdict, head: andServed(live, verdict.head), detail: parameters['detail'] ?? '' };
}

/** What is in progress in a cluster that is well. */
const WORK: Rules<Scene> = {
  preparing: ({ live, live: { status } }) => {
    const restore = status.groups.find((group) => group.restore)?.restore;
    return restore
      ? {
          level: 'work',
          head: andServed(live, t().preparing(restore.member)),
          text: [t().preparingText],
          detail: [restore.doing, restore.detail].filter(Boolean).join(': '),
        }
      : null;
  },
  change: ({ live, live: { status } }) =>
    status.change?.state === 'running'
      ? {
          level: 'work',
          head: andServed(live, t().changing),
          text: [t().bySelf],
          detail: stepOf(status.change),
        }
      : null,
  operation: ({ live: { status } }) => {
    const detail = status.groups.find(({ operation }) => operation !== null)?.operation;
    return detail ? { level: 'work', head: t().operating, text: [t().bySelf], detail } : null;
  },
};

const WORST_FIRST: readonly Level[] = ['bad', 'unknown', 'warn', 'work', 'ok'];
export const rankOf = (level: Level): number => WORST_FIRST.indexOf(level);

/** @returns with `group`, the name of the group that the sentence is about */
export function clusterHealth(scene: Scene): Health & { group?: string } {
  const { groups, site } = scene.live.status;
  const all = groups
    .map((group) => ({ ...groupHealth(scene, group), group: group.name }))
    .sort((a, b) => rankOf(a.level) - rankOf(b.level));
  const [worst, ...rest] = all;
  const own = ownHealth(scene);
  if (worst === undefined || (own !== null && rankOf(own.level) < rankOf(worst.level)))
    return capital(own!);
  if (worst.level === 'ok' && rest.length > 0) {
    const head = site?.role === 'standby' ? worst.head : t().healthyGroups(all.length);
    return { kind: 'healthy', level: 'ok', head, text: [] };
  }
  const others = rest.filter(({ level, head }) => level !== 'ok' && head !== worst.head);
  const isOfAll = rest.every(({ head }) => head === worst.head);
  return capital({
    ...worst,
    head: isOfAll ? worst.head : t().inGroup(worst.group, worst.head),
    text: [
      ...(others.length > 0
        ? [t().others(list(others.map(({ group }) => group)), others.length > 1)]
        : []),
      ...(own?.kind === 'paused' && worst.level !== 'bad' ? [t().alsoPaused] : []),
      ...worst.text,
    ],
  });
}

/** Heads are written to follow a group's name. Names of members and hosts keep their spelling. */
function capital<H extends Health>(health: H): H {
  return {
    ...health,
    head: health.head.replace(
      /^(the|this|an?|no|not|machines) /,
      (word) => word[0]!.toUpperCase() + word.slice(1),
    ),
  };
}
