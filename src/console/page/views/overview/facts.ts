/** The facts below the sentence. Pure. */
import type { GroupStatus } from '../../../../model/api.ts';
import type { Live, Risk } from '../../../../model/live.ts';
import { lagOf, memberWords } from '../../common/member.ts';
import { ago, bytes, clock, day, duration, list, moment, zone } from '../../format.ts';
import { groupLink } from '../../route.ts';
import { changeArgs } from '../events/stories.ts';
import { t } from './texts.ts';
import { backupOwner, placesOf, restorabilityOf } from '../../../../contract/repositories.ts';

export interface Fact {
  label: string;
  value: string;
  /** Qualifies the value. */
  note?: string;
  href?: string;
}

export function factsOf(live: Live, group: GroupStatus, now: number): Fact[] {
  return [
    mayFail(live, group),
    zoneLoss(group),
    restorable(live, group, now),
    elsewhere(live, group),
    lastChange(live, group, now),
  ].filter((fact) => fact !== null);
}

/** Of a sharded cluster, all groups are needed. */
function neededWith({ status: { groups } }: Live, group: GroupStatus): GroupStatus[] {
  return groups.filter(
    ({ name }) => name === group.name || group.sharding?.datanodes.includes(name),
  );
}

function mayFail(live: Live, group: GroupStatus): Fact {
  const label = t().mayFail;
  const outlooks = neededWith(live, group).map(({ name }) => live.outlook[name]);
  if (outlooks.includes(undefined)) return { label, value: t().notKnown };
  const risks = new Map<string, Risk[]>();
  for (const one of outlooks.flatMap((outlook) => outlook!.hosts))
    risks.set(one.host, [...(risks.get(one.host) ?? []), ...one.risks]);
  const safe = [...risks.keys()].filter((host) => risks.get(host)!.length === 0);
  const unsafe = [...risks.keys()].filter((host) => !safe.includes(host));
  const causes = [...risks.values()].flat();
  const cause = causes.find((risk) => risk !== 'machine' && risk !== 'storage') ?? causes[0];
  const successor = live.outlook[group.name]?.successor;
  if (cause === undefined)
    return safe.length === 0
      ? { label, value: t().notKnown }
      : {
          label,
          value: t().anyHost,
          ...(successor && !group.sharding && { note: t().successor(successor) }),
        };
  const isOneMachine =
    risks.size > 1 && outlooks[0]!.hosts.every(({ shares }) => shares.length >= risks.size - 1);
  const isOnlyThat = causes.every((risk) => risk === 'machine' || risk === 'router');
  if (isOneMachine && isOnlyThat && successor && group.primary !== null)
    return { label, value: t().onlyServer(group.primary), note: t().oneMachine(successor) };
  if (safe.length === 0) return { label, value: t().nothing, note: t().risks[cause] };
  const butNot = t().butNot(unsafe.length > 3 ? t().hosts(unsafe.length) : list(unsafe, 'or'));
  return {
    label,
    value: safe.length > 3 ? t().oneOf(safe.length) : list(safe, 'or'),
    note: t().because(butNot, t().risks[cause]),
  };
}

function zoneLoss({ zones: outlook }: GroupStatus): Fact | null {
  if (outlook === undefined) return null;
  const label = t().zoneLoss;
  const unsafe = outlook.zones.filter(({ risks }) => risks.length > 0);
  const worst = unsafe.find(({ keepsCommits }) => !keepsCommits) ?? unsafe[0];
  if (worst === undefined) return { label, value: t().anyZone, note: t().keepsAll };
  if (worst.risks.includes('no-primary')) return { label, value: t().notKnown };
  const safe = outlook.zones.filter((one) => !unsafe.includes(one)).map(({ name }) => name);
  const effect = (worst.keepsCommits ? t().stopsWrites : t().losesCommits)(worst.name);
  return {
    label,
    value: safe.length === 0 ? t().noZone : t().zones(list(safe, 'or')),
    note: t().because(effect, t().risks[worst.risks[0]!]),
  };
}

function restorable({ status: { groups } }: Live, group: GroupStatus, now: number): Fact {
  const fact = { label: t().restorable, href: groupLink(group.name, 'storage') };
  const owner = backupOwner(groups, group);
  const all = placesOf(owner).map((to) => restorabilityOf(groups, owner, now, to));
  const { why, range } =
    all.find((one) => one.restorable === true) ?? restorabilityOf(groups, owner, now);
  const [value, note] = t().restores[why];
  if (range?.until == null) return { ...fact, value, ...(note && { note }) };
  const from = t().from(when(Math.ceil(range.from / 1000) * 1000, now, 's'));
  const until = moment(range.until);
  if (why !== 'current') return { ...fact, value: t().onlyUpTo(until), note: note! };
  if (owner.sharding) return { ...fact, value: t().upTo(until), note: from };
  // The lag is an upper bound, so it is rounded up.
  const lag = Math.ceil((now - range.until) / 1000) * 1000;
  return { ...fact, value: lag === 0 ? t().upToNow : t().upTo(ago(lag)), note: from };
}

const when = (time: string | number, now: number, precision: 'min' | 's' = 'min'): string =>
  `${day(time, now)} ${clock(time, precision)} ${zone(time)}`;

/** How much WAL the standby site lacks. */
export const siteLag = ({ status: { site } }: Live, group: GroupStatus): number | null =>
  (site?.peer.answers ? site.groups.find(({ name }) => name === group.name)?.lagBytes : null) ??
  null;

function elsewhere(live: Live, group: GroupStatus): Fact | null {
  const { site } = live.status;
  if (site !== undefined) {
    const lag = siteLag(live, group);
    const isStandby = site.role === 'standby';
    return {
      label: isStandby ? t().primarySite : t().secondSite,
      value: site.peer.cluster,
      ...(!site.peer.answers && { note: t().noAnswer }),
      ...(lag !== null && { note: (isStandby ? t().weLack : t().behindBy)(bytes(lag)) }),
    };
  }
  const standby = group.members.find(({ role }) => role === 'standby');
  if (standby === undefined) return null;
  const lag = lagOf(standby);
  return {
    label: t().standbys,
    value: standby.name,
    href: groupLink(group.name, 'member', standby.name),
    note: lag === null ? memberWords(standby) : t().behindBy(duration(lag)),
  };
}

function lastChange(live: Live, group: GroupStatus, now: number): Fact {
  const label = t().lastChange;
  const last = live.changes[group.name]?.latest.at(-1);
  if (last === undefined) return { label, value: t().noneYet };
  return {
    label,
    value: when(last.began, now),
    href: groupLink(group.name, 'events', ...changeArgs(last)),
    note:
      last.waitedMs === null
        ? t().kinds[last.kind]
        : t().because(t().kinds[last.kind], t().waited(duration(last.waitedMs))),
  };
}
