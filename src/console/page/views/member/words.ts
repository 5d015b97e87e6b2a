/** What a member's page says about it. Pure. */
import type { MemberStatus } from '../../../../model/api.ts';
import type { Stream } from '../../../../model/live.ts';
import { roleName, type Level } from '../../common/marks.tsx';
import { memberLevel, memberWords } from '../../common/member.ts';
import { bytes, count, delay, list, moment } from '../../format.ts';
import { writerOf } from '../../health/clients.ts';
import { hostPort } from '../../../../system/host-port.ts';
import { t } from './texts.ts';
import type { OfMember } from '../view.ts';

export function sentenceOf(subject: OfMember): { level: Level; head: string; text: string } {
  const { group, member } = subject;
  const { name, upstream, state } = member;
  const text = dutiesOf(subject).join(t().space);
  const level = memberLevel(member);
  if (member.role === 'primary' && state === 'running')
    return writerOf(group) === member
      ? { level, head: t().writes(name), text }
      : { level: 'bad', head: t().noWrites(name), text };
  if (state !== 'streaming' || upstream === null)
    return { level, head: t().inState(name, memberWords(member)), text };
  const follows = t().follows(name, upstream);
  const { lagMs } = member;
  const lag = lagMs ? delay(lagMs) : member.lagBytes ? bytes(member.lagBytes) : null;
  const otherwise = member.lagBytes === 0 ? t().current(follows) : follows;
  return { level, head: lag === null ? otherwise : t().behind(follows, lag), text };
}

function dutiesOf({ live, group, member }: OfMember): string[] {
  const { name, role, host, state, stoppedSince } = member;
  const agent = live.status.agents.find((one) => one.host === host);
  const successor = live.outlook[group.name]?.successor;
  const works = state === 'running' || state === 'streaming';
  const all = [
    t().on(roleName(role), host),
    state === 'unknown' && agent?.state === 'unreachable' && t().silent(host),
    stoppedSince !== undefined && t().held(moment(stoppedSince, 'min')),
    role === 'replica' && works && (member.reads === false ? t().noReads : t().reads),
    role === 'logger' && t().logger,
    role === 'standby' && t().standby,
    works && member.voter && group.commit === 'quorum' && t().votes,
    member.promote === false && t().never,
    successor === name && group.primary !== null && t().next(group.primary),
    role === 'primary' && works && successor === null && t().noSuccessor,
    role === 'primary' && works && successor != null && t().successor(successor),
  ];
  return all.filter((one) => one !== false);
}

/** Labels with their values. What is not known is left out. */
export function factsOf({ live, group, member }: OfMember): [string, string][] {
  const { name, pid, release, timeline, lagBytes, retainedBytes, pendingRestart } = member;
  const measures = live.measures[group.name]?.[name];
  // A volume does not say of which group a member is.
  const isUnique = live.status.groups.every(
    (one) => one === group || one.members.every((other) => other.name !== name),
  );
  const sizes = isUnique ? live.status.volumes.flatMap(({ members }) => members) : [];
  const usage = sizes.find((one) => one.name === name);
  const followers = group.members.filter(
    (one) => one.upstream === name && one.state === 'streaming',
  );
  const rows: [string, ...(string | false | null | undefined)[]][] = [
    [t().address, `\`${hostPort(member.address, member.port)}\``],
    [
      t().process,
      release && `PostgreSQL ${release.runs}`,
      pid !== null && t().pid(pid),
      measures?.since && t().up(moment(measures.since, 'min')),
    ],
    [t().history, timeline !== null && t().timeline(timeline), t().term(group.term)],
    [t().position, member.lsn && `\`${member.lsn}\``, !!lagBytes && t().lacks(bytes(lagBytes))],
    [
      t().connections,
      measures?.backends != null &&
        t().of(count(measures.backends), count(measures.maxConnections)),
      measures?.backends != null &&
        measures.sessions !== null &&
        t().ofClients(count(measures.sessions)),
    ],
    [t().followers, list(followers.map((one) => one.name))],
    [
      t().slot,
      retainedBytes !== null && member.upstream && t().keeps(bytes(retainedBytes), member.upstream),
    ],
    [
      t().storage,
      usage && t().shares(bytes(usage.exclusive), bytes(usage.logical - usage.exclusive)),
    ],
    [
      t().settings,
      pendingRestart.length > 0 &&
        t().waits(list(pendingRestart.map((one) => `\`${one}\``)), pendingRestart.length > 1),
    ],
    [
      t().release,
      release && release.runs !== release.installed && t().installed(release.installed),
    ],
  ];
  return rows
    .map(([label, ...parts]): [string, string] => [label, parts.filter(Boolean).join(t().comma)])
    .filter(([, value]) => value !== '');
}

export interface Station {
  name: string;
  lsn: string | null;
  /** How long the WAL took from here to the next station; null if that is not known. */
  legMs: number | null;
}

/** The WAL of a logger ends on its disk. */
export function stationsOf({ name, role, upstream }: MemberStatus, stream: Stream): Station[] {
  const { writeMs, flushMs, replayMs } = stream;
  const between = (from: number | null, to: number | null): number | null =>
    from === null || to === null ? null : Math.max(0, to - from);
  const all: [string | null, number | null][] = [
    [stream.upstream, null],
    [stream.sent, writeMs],
    [stream.written, between(writeMs, flushMs)],
    [stream.flushed, role === 'logger' ? null : between(flushMs, replayMs)],
    [stream.replayed, null],
  ];
  const names = t().stations(upstream ?? '', name);
  return all
    .slice(0, role === 'logger' ? -1 : undefined)
    .map(([lsn, legMs], i) => ({ name: names[i]!, lsn, legMs }));
}
