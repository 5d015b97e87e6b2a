/** What happened: all events at `#events`, and one story at `#events/change/GROUP/TERM` or the like. */
import type { JSX } from 'preact';
import type { Live } from '../../../../model/live.ts';
import type { EventKind } from '../../../../system/event-kinds.ts';
import { Aged } from '../../common/aged.tsx';
import { Empty, Section, Sentence } from '../../common/parts.tsx';
import { clock, day, duration, moment } from '../../format.ts';
import { command } from '../../health/group.ts';
import { groupLink, link } from '../../route.ts';
import { events as allEvents, withoutEvents } from '../../state.ts';
import type { OfGroup, View, ViewProps } from '../view.ts';
import { EventTable, EveryEvent } from './list.tsx';
import { changeUnderWay, PhaseBars, RunningPhases } from './phases.tsx';
import { chiefOf, notableOf, type Story } from './stories.ts';
import {
  MissingEvents,
  notesOf,
  OriginalMessage,
  stories,
  StoryMark,
  StoryTitle,
} from './story.tsx';
import { t } from './texts.ts';

const DAY_MS = 86_400_000;
const STORIES_LISTED = 30;
/** How many events before and after a single one are shown with it. */
const AROUND = 8;
/** After these, nobody can say that every commit was kept. */
const LOSSES = new Set<EventKind>(['wal-lost', 'wal-gap', 'loss-accepted']);

export const events: View = { title: () => t().title, Page: Events };

function Events({ live, group, args }: ViewProps): JSX.Element {
  const address = args.join('/');
  const story = stories.value.find((one) => one.args.join('/') === address);
  return (
    <div class="events">
      <div class="events-main">
        {address === '' ? (
          <>
            <Summary live={live} group={group} />
            <MissingEvents />
            <EveryEvent groups={live.status.groups} />
          </>
        ) : story === undefined ? (
          <Sentence head={t().gone} text={t().older} command={command(live, 'events')} />
        ) : (
          <StoryPage story={story} live={live} />
        )}
      </div>
      <Stories chosen={address} />
    </div>
  );
}

function Summary({ live, group }: OfGroup): JSX.Element {
  const change = changeUnderWay(live, group);
  if (change !== undefined)
    return (
      <Sentence
        level={change.kind === 'failover' ? 'bad' : 'work'}
        head={t().underWay(change.from, change.to)}
        text={change.waitingMs !== null && <Aged>{t().waiting(duration(change.waitingMs))}</Aged>}
      >
        <RunningPhases live={live} group={group} />
      </Sentence>
    );
  const [first] = allEvents.value;
  if (first === undefined) return <Sentence head={t().title} />;
  // The page has only the latest events, which may cover less than a day.
  const from = Math.max(Date.parse(first.time), Date.now() - DAY_MS);
  const since = moment(from, 'min');
  const recent = allEvents.value.filter(({ time }) => Date.parse(time) >= from);
  const count = (wanted: string): number => recent.filter(({ level }) => level === wanted).length;
  const [warnings, errors] = [count('warning'), count('error')];
  const { failover = 0, switchover = 0 } = live.changes[group.name]?.counts ?? {};
  const calm = withoutEvents.value.length === 0 ? t().calm(since) : t().calmAsKnown(since);
  return (
    <Sentence
      head={warnings + errors === 0 ? calm : t().troubles(warnings, errors, since)}
      text={t().counts(group.name, failover, switchover)}
    />
  );
}

function Stories({ chosen }: { chosen: string }): JSX.Element {
  const listed = notableOf(stories.value).slice(0, STORIES_LISTED);
  const current = (address: string): 'page' | undefined =>
    address === chosen ? 'page' : undefined;
  return (
    <nav class="stories" aria-label={t().happened}>
      <a href={link('events')} aria-current={current('')}>
        <b>{t().all}</b>
      </a>
      {listed.flatMap((story, index) => {
        const address = story.args.join('/');
        const before = listed[index - 1];
        return [
          (before === undefined || day(before.time) !== day(story.time)) && (
            <h2 key={day(story.time)} class="small faint">
              {day(story.time)}
            </h2>
          ),
          <a key={address} href={link('events', ...story.args)} aria-current={current(address)}>
            <StoryMark story={story} />
            <span>
              <b>
                <StoryTitle story={story} />
              </b>
              <span class="small quiet">
                {[clock(story.time, 'min'), ...notesOf(story)].join(t().comma)}
              </span>
            </span>
          </a>,
        ];
      })}
    </nav>
  );
}

type OfStory = { story: Story; live: Live };

function StoryPage({ story, live }: OfStory): JSX.Element {
  const { change } = story;
  const isSingle = change === null && story.events.length === 1;
  const at = allEvents.value.indexOf(story.events[0]!);
  const shown = isSingle
    ? allEvents.value.slice(Math.max(0, at - AROUND), at + AROUND + 1)
    : story.events;
  const title = isSingle ? t().around : t().related;
  return (
    <>
      {change === null ? (
        <Sentence
          head={<StoryTitle story={story} />}
          text={<OriginalMessage text={chiefOf(story).message} />}
        >
          <div class="small quiet">{[moment(story.time), ...notesOf(story)].join(t().comma)}</div>
        </Sentence>
      ) : (
        <ChangeSentence story={story} live={live} />
      )}
      {change !== null && change.phases.length > 0 && <PhaseBars change={change} />}
      <Section title={title}>
        {shown.length === 0 ? (
          <Empty text={t().older} command={command(live, 'events')} />
        ) : (
          <EventTable label={title} parts={[{ story: null, events: shown }]} />
        )}
      </Section>
    </>
  );
}

function ChangeSentence({ story, live }: OfStory): JSX.Element {
  const change = story.change!;
  const { kind, group, from, to, term, began, waitedMs, phases } = change;
  const cause = Object.hasOwn(t().heads, change.cause) ? change.cause : 'unknown';
  const waited = waitedMs === null ? null : duration(waitedMs);
  // That a disk has lost WAL may show only when its member returns.
  const isDoubtful = allEvents.value.some(
    (one) => one.group === group && one.time >= began && LOSSES.has(one.kind),
  );
  const isLossTold = story.events.some((one) => LOSSES.has(one.kind));
  const rejoin = phases.find(({ name }) => name === 'rejoin');
  const zero = phases.find(({ holdsWrites }) => holdsWrites)?.startMs ?? 0;
  const text = [
    kind === 'failover' && t().causes[cause](from),
    !change.keepsCommits || isLossTold ? t().mayBeLost(from) : !isDoubtful && t().kept,
    rejoin !== undefined && t().back(from, duration(rejoin.startMs + rejoin.ms - zero)),
    phases.length === 0
      ? t().newLeader
      : waited === null && live.changing[group]?.term !== term && t().noStart,
  ];
  const isMember = live.status.groups.some(
    (one) => one.name === group && one.members.some(({ name }) => name === from),
  );
  return (
    <Sentence
      head={
        kind === 'switchover'
          ? t().handedOver(from, to, waited)
          : t().tookOver(t().heads[cause](from), to, waited)
      }
      text={text.filter(Boolean).join(t().stop)}
    >
      <div class="row small quiet story-facts">
        {t().facts(moment(began), group, term)}
        {kind === 'failover' && isMember && (
          <a class="link" href={groupLink(group, 'member', from)}>
            {t().log(from)}
          </a>
        )}
      </div>
    </Sentence>
  );
}
