/** The table of events, and its filter. */
import { signal } from '@preact/signals';
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { GroupStatus } from '../../../../model/api.ts';
import type { OrbitEvent } from '../../../../system/event.ts';
import { Button, Prose, Section } from '../../common/parts.tsx';
import { clock, day, zone } from '../../format.ts';
import { link } from '../../route.ts';
import { language } from '../../texts.ts';
import { matches, type Filter, type Story } from './stories.ts';
import {
  LevelMark,
  notesOf,
  OriginalMessage,
  stories,
  StoryMark,
  StoryTitle,
  titleOf,
} from './story.tsx';
import { t } from './texts.ts';

const PAGE = 60;
const NO_FILTER: Filter = { level: 'info', group: '', member: '', text: '' };
/** It stays while the user looks at a story and comes back. */
const filter = signal(NO_FILTER);

function Row({ event }: { event: OrbitEvent }): JSX.Element {
  const { time, member, host, level, kind, message, count } = event;
  const isChinese = language.value === 'zh';
  return (
    <tr>
      <td class="mono">{clock(time, 'ms')}</td>
      <td class="wide-only">{member}</td>
      <td class="said">
        <LevelMark level={level} />
        {isChinese ? titleOf(event) : <Prose text={message} />}
        {count !== undefined && count > 1 && <span class="quiet"> ({t().times(count)})</span>}
        {isChinese && (
          <div class="small quiet">
            <OriginalMessage text={message} />
          </div>
        )}
      </td>
      <td class="wide-only quiet">{host}</td>
      <td class="wide-only mono faint">{kind}</td>
    </tr>
  );
}

/** A story, with those of its events that are shown. */
interface Part {
  story: Story | null;
  events: readonly OrbitEvent[];
}

export function EventTable({
  label,
  parts,
}: {
  label: string;
  parts: readonly Part[];
}): JSX.Element {
  const dayOf = (part: Part | undefined): string => {
    const time = part?.story?.time ?? part?.events[0]?.time;
    return time === undefined ? t().title : day(time);
  };
  return (
    <table class="event-table" aria-label={label}>
      <thead>
        <tr>
          <th scope="col">{t().time(zone())}</th>
          <th scope="col" class="wide-only">
            {t().member}
          </th>
          <th scope="col">{t().what}</th>
          <th scope="col" class="wide-only">
            {t().host}
          </th>
          <th scope="col" class="wide-only">
            {t().kind}
          </th>
        </tr>
      </thead>
      {parts.flatMap((part, index) => {
        const { story, events } = part;
        const isGroup = story !== null && (story.change !== null || story.events.length > 1);
        return [
          story !== null && dayOf(part) !== dayOf(parts[index - 1]) && (
            <tbody key={dayOf(part)}>
              <tr class="day">
                <th scope="rowgroup" colSpan={5}>
                  {dayOf(part)}
                </th>
              </tr>
            </tbody>
          ),
          <tbody key={story?.args.join('/') ?? ''} class={isGroup ? 'together' : ''}>
            {isGroup && (
              <tr>
                <th scope="rowgroup" colSpan={5}>
                  <a class="link" href={link('events', ...story.args)}>
                    <StoryMark story={story} />{' '}
                    <b>
                      <StoryTitle story={story} />
                    </b>
                  </a>{' '}
                  <span class="quiet">{notesOf(story).join(t().comma)}</span>
                </th>
              </tr>
            )}
            {events.toReversed().map((event) => (
              <Row key={`${event.host} ${event.sequence}`} event={event} />
            ))}
          </tbody>,
        ];
      })}
    </table>
  );
}

function Select({
  label,
  name,
  options,
}: {
  label: string;
  name: Exclude<keyof Filter, 'text'>;
  options: string[][];
}): JSX.Element {
  return (
    <select
      aria-label={label}
      value={filter.value[name]}
      onChange={({ currentTarget }) =>
        (filter.value = { ...filter.value, [name]: currentTarget.value })
      }
    >
      {options.map(([value, text = value]) => (
        <option value={value}>{text}</option>
      ))}
    </select>
  );
}

export function EveryEvent({ groups }: { groups: readonly GroupStatus[] }): JSX.Element {
  const [limit, setLimit] = useState(PAGE);
  const wanted = filter.value;
  const parts = stories.value
    .map((story) => ({
      story,
      events: story.events.filter((event) => matches(event, wanted, titleOf)),
    }))
    .filter(({ events }) => events.length > 0);
  // Members that have been removed still have events.
  const members = new Set(
    stories.value.flatMap(({ events }) => events.flatMap(({ member }) => member ?? [])),
  );
  const controls = (
    <div class="row" role="search" aria-label={t().every}>
      <Select label={t().level} name="level" options={Object.entries(t().levels)} />
      {groups.length > 1 && (
        <Select
          label={t().group}
          name="group"
          options={[['', t().groups], ...groups.map(({ name }) => [name])]}
        />
      )}
      <Select
        label={t().member}
        name="member"
        options={[['', t().members], ...[...members].sort().map((name) => [name])]}
      />
      <input
        type="search"
        aria-label={t().filter}
        placeholder={t().example}
        value={wanted.text}
        onInput={({ currentTarget }) => (filter.value = { ...wanted, text: currentTarget.value })}
      />
    </div>
  );
  return (
    <Section title={t().every} end={controls}>
      {parts.length > 0 && <EventTable label={t().every} parts={parts.slice(0, limit)} />}
      <p class="after-table quiet" role="status">
        {parts.length === 0 &&
          (members.size === 0 && wanted === NO_FILTER ? (
            t().none
          ) : (
            <>
              {t().noMatch}{' '}
              <Button class="link" onClick={() => (filter.value = NO_FILTER)} text={t().clear} />
            </>
          ))}
      </p>
      {parts.length > limit && <Button onClick={() => setLimit(limit + PAGE)} text={t().more} />}
    </Section>
  );
}
