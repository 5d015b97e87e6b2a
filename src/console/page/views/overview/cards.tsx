/** The boxes of the picture. */
import type { ComponentChildren, JSX } from 'preact';
import type { MemberStatus } from '../../../../model/api.ts';
import type { Live } from '../../../../model/live.ts';
import type { SiteStatus } from '../../../../model/site.ts';
import { RoleMark, roleName, StateMark, type Level } from '../../common/marks.tsx';
import { lagOf, memberLevel, memberWords } from '../../common/member.ts';
import { age, bytes, count, DASH, duration } from '../../format.ts';
import { writerOf } from '../../health/clients.ts';
import { groupLink } from '../../route.ts';
import { isOld, leaderless, silentMs } from '../../state.ts';
import { successorOf, type Endpoint } from './endpoints.ts';
import { siteLag } from './facts.ts';
import { t } from './texts.ts';
import type { OfMember, OfGroup } from '../view.ts';

/** Nothing counts as healthy on the strength of an old status. */
export function Mark({ level }: { level: Level }): JSX.Element {
  return <StateMark level={isOld.value ? 'unknown' : level} />;
}

export function EndpointBox({ title, address, words, trouble }: Endpoint): JSX.Element {
  return (
    <div class="endpoint">
      <div>
        <b>{title}</b>
        {address === null ? <small class="faint">{t().direct}</small> : <code>{address}</code>}
        {trouble && <Mark level={trouble} />}
      </div>
      <p class="small quiet">{words}</p>
    </div>
  );
}

export function HostBox({
  live,
  host,
  span,
  children,
}: {
  live: Live;
  host: string;
  span: number;
  children: ComponentChildren;
}): JSX.Element {
  const agent = (leaderless.value?.local ?? live.status).agents.find((one) => one.host === host);
  const isSilent = agent?.state === 'unreachable';
  const silence = silentMs.value[host];
  return (
    <div class={`host ${isSilent ? 'apart' : ''}`} style={{ '--span': span }}>
      <div class="host-head small">
        <span>{[host, agent?.address, agent?.zone].filter(Boolean).join(' · ')}</span>
        {isSilent && (
          <span class="silent">{t().silent(silence === undefined ? null : age(silence))}</span>
        )}
        {agent?.state === 'leader' && !isOld.value && <span>{t().leads}</span>}
      </div>
      <div class="host-body">{children}</div>
    </div>
  );
}

/** A member's mark, and its role or what it is doing instead. */
export function conditionOf(
  { live, group }: OfGroup,
  member: MemberStatus,
): { level: Level; words: string } {
  const level = memberLevel(member);
  const change = live.changing[group.name];
  if (member.name === successorOf(live, group)) return { level: 'work', words: t().takesOver };
  if (member.name === change?.from)
    return change.kind === 'switchover'
      ? { level: 'work', words: t().handsOver }
      : { level: 'bad', words: t().lost };
  if (change && member.state === 'catching-up') return { level, words: t().waits };
  const works = member.state === 'running' || member.state === 'streaming';
  const isStalled = member.name === group.primary && group.state === 'down' && level === 'ok';
  return {
    level: isStalled ? 'bad' : level,
    words: works ? roleName(member.role) : memberWords(member),
  };
}

export function rateOf({ live, group }: OfGroup, member: MemberStatus): string {
  const measures = live.measures[group.name]?.[member.name];
  const rate = member.role === 'primary' ? measures?.writes : measures?.reads;
  return rate == null ? DASH : t().perSecond(count(rate));
}

export function Sessions({ live, group, member }: OfMember): JSX.Element {
  const measures = live.measures[group.name]?.[member.name];
  if (measures?.backends == null) return <>{DASH}</>;
  return (
    <>
      {count(measures.backends)} <span class="faint">/ {count(measures.maxConnections)}</span>
    </>
  );
}

/** In time if that is known, and else in bytes. */
export function lagText({ live, group }: OfGroup, member: MemberStatus): string | null {
  const change = live.changing[group.name];
  if (member.upstream === null || (change?.kind === 'failover' && change.from === member.upstream))
    return null;
  const ms = lagOf(member);
  return ms !== null ? duration(ms) : member.lagBytes !== null ? bytes(member.lagBytes) : null;
}

function Lag({
  upstream,
  amount,
}: {
  upstream: string | null;
  amount: string | null;
}): JSX.Element | null {
  if (amount === null) return null;
  return (
    <p class="lag small">
      {upstream && <span class="upstream quiet">{t().followsOne(upstream)}</span>}
      <b>{amount}</b> <span class="quiet">{t().behind}</span>
    </p>
  );
}

export function MemberCard({
  member,
  replays,
  ...of
}: OfMember & { replays: string | undefined }): JSX.Element {
  const { level, words } = conditionOf(of, member);
  return (
    <a
      class={`card ${member === writerOf(of.group) ? 'writer' : ''}`}
      href={groupLink(of.group.name, 'member', member.name)}
    >
      <div class="card-name">
        <RoleMark role={member.role} />
        <div>
          <b>{member.name}</b> <span class="quiet">{words}</span>
        </div>
        <Mark level={level} />
      </div>
      {member.role === 'logger' ? (
        <p class="small quiet">{t().logger}</p>
      ) : (
        <dl>
          <dt>{member.role === 'primary' ? t().commits : t().reads}</dt>
          <dd>{rateOf(of, member)}</dd>
          <dt>{t().connections}</dt>
          <dd>
            <Sessions {...of} member={member} />
          </dd>
        </dl>
      )}
      {replays ? (
        <p class="lag small">
          <b>{t().replays(replays)}</b>
        </p>
      ) : (
        <Lag upstream={member.upstream} amount={lagText(of, member)} />
      )}
    </a>
  );
}

export function SiteBox({ live, group, site }: OfGroup & { site: SiteStatus }): JSX.Element {
  const isStandby = site.role === 'primary';
  const lag = siteLag(live, group);
  return (
    <div class="host apart" style={{ '--span': 1 }}>
      <div class="host-head small">
        <span>{isStandby ? t().secondSite : t().primarySite}</span>
        {!site.peer.answers && (
          <span class="silent">
            {t().silent(site.peer.contactMs === null ? null : age(site.peer.contactMs))}
          </span>
        )}
      </div>
      <div class="host-body">
        <div class="card">
          <div class="card-name">
            <RoleMark role={isStandby ? 'standby' : 'primary'} />
            <div>
              <b>{site.peer.cluster}</b>
            </div>
            <Mark level={site.peer.answers ? 'ok' : 'unknown'} />
          </div>
          {(isStandby || (site.peer.answers && site.peer.writable)) && (
            <p class="small quiet">{isStandby ? t().onOrder : t().takesWrites}</p>
          )}
          {isStandby && <Lag upstream={group.primary} amount={lag === null ? null : bytes(lag)} />}
        </div>
      </div>
    </div>
  );
}
