/** The sidebar, and on a phone the bar at the top and the tabs. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { ErrorReport } from '../../../system/errors.ts';
import { RoleMark, roleName, StateMark } from '../common/marks.tsx';
import { lagOf, memberLevel } from '../common/member.ts';
import { Button, Choice, Failure } from '../common/parts.tsx';
import { logOut, type ApiError } from '../connection.ts';
import { duration } from '../format.ts';
import { groupHealth } from '../health/group.ts';
import { chooseLanguage, chooseTheme, theme } from '../preferences.ts';
import { groupLink, link, route } from '../route.ts';
import * as state from '../state.ts';
import { language } from '../texts.ts';
import { openFinder } from './finder.tsx';
import { t } from './texts.ts';
import { listed } from './views.ts';
import type { OfMember, OfGroup } from '../views/view.ts';

const here = (isHere: boolean): 'page' | undefined => (isHere ? 'page' : undefined);

export function Sidebar(): JSX.Element {
  const live = state.live.value;
  return (
    <aside class="sidebar">
      <div class="brand">pgorbit</div>
      <FinderButton />
      <nav aria-label={t().views}>
        <div class="heading">
          <span class="name">{state.session.value?.cluster}</span>
          <ClusterMark />
        </div>
        {listed.value.map(({ id, title }, at) => (
          <a
            key={id}
            href={link(id)}
            aria-current={here(route.value.view === id)}
            aria-keyshortcuts={String(at + 1)}
          >
            <span class="name">{title()}</span>
            <kbd aria-hidden="true">{at + 1}</kbd>
          </a>
        ))}
      </nav>
      {live && live.status.groups.length > 0 && (
        <nav aria-label={t().members}>
          {live.status.groups.map((group) => (
            <Group key={group.name} live={live} group={group} />
          ))}
        </nav>
      )}
      <Settings />
    </aside>
  );
}

function ClusterMark(): JSX.Element {
  return <StateMark level={state.health.value?.level ?? 'unknown'} />;
}

/** Of several groups, only the chosen one shows its members. */
function Group({ live, group }: OfGroup): JSX.Element {
  const isChosen = group === state.group.value;
  const { view } = route.value;
  const level = state.isOld.value
    ? 'unknown'
    : groupHealth({ live, silentMs: {}, now: state.now.value }, group).level;
  return (
    <>
      {live.status.groups.length > 1 && (
        <a
          class={isChosen ? 'heading' : ''}
          href={groupLink(group.name, view === 'member' || view === 'shards' ? 'overview' : view)}
          aria-current={isChosen}
        >
          <span class="name">{group.name}</span>
          <StateMark level={level} />
        </a>
      )}
      {isChosen &&
        group.members.map((member) => <Member key={member.name} group={group} member={member} />)}
    </>
  );
}

function Member({ group, member }: Omit<OfMember, 'live'>): JSX.Element {
  const { view, args } = route.value;
  const level = state.isOld.value ? 'unknown' : memberLevel(member);
  const lag = lagOf(member);
  return (
    <a
      class="member"
      href={groupLink(group.name, 'member', member.name)}
      aria-current={here(view === 'member' && args[0] === member.name)}
    >
      <RoleMark role={member.role} />
      <span class="name">{member.name}</span>
      {level === 'ok' ? (
        <small class="faint">{lag === null ? roleName(member.role) : duration(lag)}</small>
      ) : (
        <StateMark level={level} />
      )}
    </a>
  );
}

function FinderButton(): JSX.Element {
  return (
    <button
      type="button"
      class="finder-button"
      aria-haspopup="dialog"
      aria-keyshortcuts="/"
      onClick={openFinder}
    >
      {t().find}
      <kbd aria-hidden="true">/</kbd>
    </button>
  );
}

export function Settings(): JSX.Element {
  const session = state.contact.value?.state === 'ended' ? null : state.session.value;
  const [error, setError] = useState<ErrorReport | null>(null);
  return (
    <div class="settings">
      <div class="row">
        <Choice
          label={t().language}
          options={[
            ['en', 'EN'],
            ['zh', '中文'],
          ]}
          value={language.value}
          onChoose={chooseLanguage}
        />
        <Choice
          label={t().theme}
          options={[
            ['light', t().light],
            ['dark', t().dark],
          ]}
          value={theme.value}
          onChoose={chooseTheme}
        />
      </div>
      {session && (
        <p class="small">
          <span class="faint">{t().servedBy(session.role, session.host)}</span>
          <Button
            class="link"
            onClick={() => logOut().catch(({ report }: ApiError) => setError(report))}
            text={t().logOut}
          />
        </p>
      )}
      {error && <Failure error={error} />}
    </div>
  );
}

export function TopBar(): JSX.Element {
  const groups = state.live.value?.status.groups ?? [];
  const names = [
    state.session.value?.cluster ?? 'pgorbit',
    ...(groups.length > 1 ? [state.group.value?.name] : []),
  ];
  return (
    <header class="topbar">
      <ClusterMark />
      <b>{names.join(' / ')}</b>
      <FinderButton />
    </header>
  );
}

/** They have two rows, so that all views are in sight on a phone. */
export function Tabs(): JSX.Element {
  const gridTemplateColumns = `repeat(${Math.ceil(listed.value.length / 2)}, 1fr)`;
  return (
    <nav class="tabs" style={{ gridTemplateColumns }} aria-label={t().views}>
      {listed.value.map(({ id, title, tab = title }) => (
        <a key={id} href={link(id)} aria-current={here(route.value.view === id)}>
          {tab()}
        </a>
      ))}
    </nav>
  );
}
