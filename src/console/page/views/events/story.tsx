/** How a story and an event are put into words, and the list of the latest stories. */
import { computed } from '@preact/signals';
import type { JSX } from 'preact';
import type { OrbitEvent } from '../../../../system/event.ts';
import { StateMark } from '../../common/marks.tsx';
import { English, Prose, Section } from '../../common/parts.tsx';
import { clock, day, duration, list, zone } from '../../format.ts';
import { link } from '../../route.ts';
import { events, live, now, withoutEvents } from '../../state.ts';
import { language } from '../../texts.ts';
import { chiefOf, levelOf, notableOf, storiesOf, titledKind, type Story } from './stories.ts';
import { t } from './texts.ts';
import { chineseTitle, englishTitle } from './titles.ts';
import './events.css';

/** As text, so that the stories are made anew only when a change of primary has news. */
const changes = computed(() =>
  JSON.stringify(Object.values(live.value?.changes ?? {}).flatMap(({ latest }) => latest)),
);

export const stories = computed(() => storiesOf(events.value, JSON.parse(changes.value)));

export function titleOf(event: OrbitEvent): string {
  const titled = { ...event, kind: titledKind(event) };
  return language.value === 'zh' ? chineseTitle(titled) : englishTitle(titled);
}

export function StoryTitle({ story }: { story: Story }): JSX.Element {
  const { change } = story;
  return change === null ? (
    <Prose text={titleOf(chiefOf(story))} />
  ) : (
    <>{t().change[change.kind](change.from, change.to)}</>
  );
}

/** What follows the title: the group if there are several, and the wait or the members. */
export function notesOf({ change, group, events: all }: Story): string[] {
  const where = group !== null && (live.value?.status.groups.length ?? 0) > 1 ? [group] : [];
  if (change === null) {
    const members = [...new Set(all.flatMap(({ member }) => member ?? []))];
    const whom = members.length > 0 && members.length <= 3 ? list(members) : t().steps(all.length);
    return all.length > 1 && !all.some((one) => one.changes) ? [...where, whom] : where;
  }
  return [...where, change.waitedMs === null ? t().untimed : t().waited(duration(change.waitedMs))];
}

const SHAPES = {
  failover: 'M1.5 2.5h11L7 12.5z',
  switchover: 'M7 1.5L12.5 7 7 12.5 1.5 7z',
  other: 'M3.5 3.5h7v7h-7z',
};

export function LevelMark({ level }: { level: OrbitEvent['level'] }): JSX.Element | null {
  return level === 'info' ? null : (
    <span class="level" role="img" aria-label={t().marks[level]}>
      <StateMark level={level === 'error' ? 'bad' : 'warn'} />
    </span>
  );
}

export function StoryMark({ story }: { story: Story }): JSX.Element {
  const level = levelOf(story);
  if (story.change === null && level !== 'info') return <LevelMark level={level} />;
  const shape = story.change?.kind ?? 'other';
  return (
    <svg class={`mark story-${shape}`} viewBox="0 0 14 14" aria-hidden="true">
      <path d={SHAPES[shape]} />
    </svg>
  );
}

/** Each host keeps its own events. */
export function MissingEvents(): JSX.Element | null {
  return withoutEvents.value.length === 0 ? null : (
    <p class="missing-events">
      <StateMark level="warn" /> {t().missing(list(withoutEvents.value))}
    </p>
  );
}

/** For the overview. */
export function LatestEvents(): JSX.Element {
  const latest = notableOf(stories.value).slice(0, 5);
  return (
    <Section
      title={t().happened}
      note={zone()}
      end={
        <a class="link" href={link('events')}>
          {t().all}
        </a>
      }
    >
      <MissingEvents />
      {latest.length === 0 && <p class="quiet">{t().none}</p>}
      <StoryList listed={latest} />
    </Section>
  );
}

/** Agents write their messages only in English. In another language, a label says so. */
export const OriginalMessage = ({ text }: { text: string }): JSX.Element => (
  <>
    {t().original}
    <English text={text} />
  </>
);

export function StoryList({ listed }: { listed: readonly Story[] }): JSX.Element {
  return (
    <ul class="latest-stories">
      {listed.map((story) => (
        <li key={story.args.join('/')}>
          <a href={link('events', ...story.args)}>
            <StoryMark story={story} />
            <span class="quiet">
              {day(story.time, now.value)} {clock(story.time, 'min')}
            </span>
            <span>
              <b>
                <StoryTitle story={story} />
              </b>{' '}
              <span class="quiet">{notesOf(story).join(t().comma)}</span>
              {story.change === null && (
                <span class="small quiet message">
                  <OriginalMessage
                    text={(story.events.find((one) => one.changes) ?? chiefOf(story)).message}
                  />
                </span>
              )}
            </span>
          </a>
        </li>
      ))}
    </ul>
  );
}
