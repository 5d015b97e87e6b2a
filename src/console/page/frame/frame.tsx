/** What surrounds the views, and what is shown instead of one. */
import { useComputed, useSignalEffect } from '@preact/signals';
import type { JSX } from 'preact';
import { useEffect, useErrorBoundary, useMemo, useRef } from 'preact/hooks';
import { StateMark, type Level } from '../common/marks.tsx';
import { Sentence } from '../common/parts.tsx';
import { HealthSentence, OtherHosts } from '../health/sentence.tsx';
import { go, link, route } from '../route.ts';
import { contact, group, health, isOld, live, session } from '../state.ts';
import { language } from '../texts.ts';
import { Finder, openFinder } from './finder.tsx';
import './frame.css';
import { Settings, Sidebar, Tabs, TopBar } from './navigation.tsx';
import { t } from './texts.ts';
import { current, listed } from './views.ts';

export function Frame(): JSX.Element {
  useSignalEffect(() => {
    document.title = windowTitle();
  });
  useEffect(() => {
    addEventListener('keydown', onKeyDown);
    return () => removeEventListener('keydown', onKeyDown);
  }, []);
  if (contact.value?.state === 'ended') return <LoggedOut />;
  return (
    <div class="frame">
      <a class="skip" href="#main" onClick={skip}>
        {t().skip}
      </a>
      <Sidebar />
      <TopBar />
      <Main />
      <footer class="phone-foot">
        <Settings />
      </footer>
      <Tabs />
      <Announcer />
      <Finder />
    </div>
  );
}

const SIGNS: Record<Level, string> = { ok: '', warn: '⚠ ', bad: '✖ ', work: '… ', unknown: '? ' };

/** Trouble comes first, so that it can be read in a tab. */
function windowTitle(): string {
  if (contact.value?.state === 'ended') return `${t().ended} · pgorbit`;
  const { level = 'ok', head = '' } = health.value ?? {};
  const first = level === 'ok' ? current.value.title() : SIGNS[level] + head;
  return [first, session.value?.cluster, 'pgorbit'].filter(Boolean).join(' · ');
}

function onKeyDown(event: KeyboardEvent): void {
  const { key, ctrlKey, metaKey, altKey, target } = event;
  // A field of a dialog that has just closed can keep the focus until the next frame.
  const isTyping =
    target instanceof Element &&
    target.closest(':is(input, select, textarea):not(dialog *)') !== null;
  if (ctrlKey || metaKey || altKey || isTyping || document.querySelector('dialog[open]')) return;
  const view = /^[1-9]$/.test(key) ? listed.value[Number(key) - 1] : undefined;
  if (view !== undefined) go(link(view.id));
  else if (key === '/') openFinder();
  else return;
  event.preventDefault();
}

/** The address must stay that of the view. */
function skip(event: Event): void {
  event.preventDefault();
  document.getElementById('main')?.focus();
}

function Main(): JSX.Element {
  const { view, args } = route.value;
  const place = [view, route.value.group, view === 'member' ? args[0] : ''].join('/');
  const main = useRef<HTMLElement>(null);
  const first = useRef(true);
  // A screen reader begins to read at the new view, as it would on a new page.
  useEffect(() => {
    if (!first.current && document.querySelector('dialog[open]') === null) {
      main.current?.focus({ preventScroll: true });
      scrollTo(0, 0);
    }
    first.current = false;
  }, [place]);
  return (
    <main id="main" ref={main} tabIndex={-1} data-view={group.value === null ? undefined : view}>
      {view !== 'overview' && group.value !== null && <Notice />}
      <Content key={place} />
    </main>
  );
}

function Content(): JSX.Element {
  const [error] = useErrorBoundary((thrown) => reportError(thrown));
  if (error !== undefined) return <Sentence level="bad" head={t().broken} text={t().brokenText} />;
  const { Page } = current.value;
  if (live.value !== null && group.value !== null)
    return <Page live={live.value} group={group.value} args={route.value.args} />;
  if (health.value !== null) return <HealthSentence health={health.value} />;
  return (
    <Sentence
      level="unknown"
      head={t().asking(session.value?.cluster)}
      text={session.value && t().askingText(session.value.host)}
    />
  );
}

/** On the other views, says that writes have stopped, or that what they show is old. */
function Notice(): JSX.Element | null {
  const { level, head } = health.value ?? {};
  if (level !== 'bad' && level !== 'unknown') return null;
  return (
    <div class="notice">
      <StateMark level={level} />
      <div>
        <p>
          <b>{head}</b> {isOld.value && <span class="quiet">{t().lastKnown} </span>}
          <a class="link" href={link('overview')}>
            {t().toOverview}
          </a>
        </p>
        <OtherHosts />
      </div>
    </div>
  );
}

/** Tells a screen reader when the situation changes, but not when only a time or a lag does. */
function Announcer(): JSX.Element {
  const situation = useComputed(() => {
    const primaries = live.value?.status.groups.map(({ primary }) => primary);
    return [
      health.value?.kind,
      health.value?.level,
      health.value?.group,
      language.value,
      primaries,
    ].join();
  }).value;
  const words = useMemo(() => health.peek()?.head, [situation]);
  return (
    <div class="spoken" role="status" id="announcer">
      {words}
    </div>
  );
}

function LoggedOut(): JSX.Element {
  const cluster = session.value?.cluster;
  const main = useRef<HTMLElement>(null);
  useEffect(() => main.current?.focus(), []);
  return (
    <main class="alone" ref={main} tabIndex={-1}>
      <div class="brand">pgorbit</div>
      <Sentence
        head={t().ended}
        text={t().endedText}
        command={`pgorbit console${cluster === undefined ? '' : ` --cluster ${cluster}`}`}
      />
      <Settings />
    </main>
  );
}
