/** The transactions that have destroyed data: their marks beside a bar, and their list. */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { LEAST_ROWS, type Mistake } from '../../../../model/mistake.ts';
import { isStepOf } from '../../../api/actions.ts';
import { SEARCH_DAYS } from '../../../api/mistakes.ts';
import { StateMark } from '../../common/marks.tsx';
import { lossesOf, mistakeText, whenAndWhere } from '../../common/mistake.ts';
import { Button, Choice, English, Failure, Section, Warning } from '../../common/parts.tsx';
import { count, moment } from '../../format.ts';
import { openAction } from '../actions/dialog.tsx';
import { useRuns } from '../actions/run.tsx';
import { mayOperate } from '../actions/standing.ts';
import { marksOn, type Axis } from './axis.ts';
import { t } from './texts.ts';
import type { Searching } from './use-mistakes.ts';

const FIRST_MISTAKES = 5;
const STATES = {
  merge: 'unmerged',
  conflicts: 'partly',
  missing: 'partly',
  nothing: 'fully',
} as const;

export interface Marking {
  mistakes: readonly Mistake[];
  /** Those of the mark that was chosen last. */
  picked: readonly Mistake[] | null;
  onPick: (mistakes: readonly Mistake[] | null) => void;
}

export function Marks({ axis, mistakes, picked, onPick }: Marking & { axis: Axis }): JSX.Element {
  const most = innerWidth <= 860 ? 9 : innerWidth < 1200 ? 18 : 28;
  return (
    <div class="mistake-marks">
      {marksOn(axis, mistakes, most).map(({ place, items }) => {
        const newest = mistakeText(items[0]!);
        const label = items.length === 1 ? newest : t().several(items.length, newest);
        return (
          <Button
            key={items[0]!.id}
            class="small"
            style={{ left: `${100 * place}%` }}
            title={label}
            aria-label={label}
            aria-current={items.some(({ id }) => id === picked?.[0]?.id)}
            onClick={() => onPick(items)}
            text={items.length === 1 ? '!' : String(items.length)}
          />
        );
      })}
    </div>
  );
}

const line = (text: string): JSX.Element => <p class="mono">{text}</p>;

function Row({
  group,
  mistake,
  until,
}: {
  group: string;
  mistake: Mistake;
  until: string;
}): JSX.Element {
  const { id, undoes } = mistake;
  // The search does not know of the steps that have ended since it began.
  const run = useRuns().find(
    (one) =>
      isStepOf(one, { id, group }) && Date.parse(one.startedAt) + one.ms! > Date.parse(until),
  );
  const undone = run ? STATES[run.left ?? 'nothing'] : mistake.undone;
  const merges = (undone === 'unmerged' || undone === 'partly') && run?.left !== 'missing';
  const { first, rest, more } = lossesOf(mistake);
  return (
    <li>
      <div id={`mistake-${id}`}>
        {first.map(line)}
        {more && (
          <details>
            <summary class="link">{more}</summary>
            {rest.map(line)}
          </details>
        )}
        <p class="small quiet">
          {[
            whenAndWhere(mistake),
            id,
            undoes && t().mergeOf(undoes.join(', ')),
            undone && t().undone[undone],
          ]
            .filter(Boolean)
            .join(' · ')}
        </p>
      </div>
      {mayOperate() && (
        <Button
          class={merges ? 'button main' : 'button'}
          aria-describedby={`mistake-${id}`}
          onClick={() => openAction({ kind: 'undo', group, id, ...(merges && { merge: 'all' }) })}
          text={merges ? t().merge : t().bringBack}
        />
      )}
    </li>
  );
}

export function MistakeList(props: Marking & { group: string; searching: Searching }): JSX.Element {
  const { group, searching, mistakes, picked, onPick } = props;
  const { state, detail, error, found, days, table } = searching;
  const [typed, setTyped] = useState('');
  const [showsAll, showAll] = useState(false);
  const list = useRef<HTMLUListElement>(null);
  useEffect(() => void (picked && list.current?.focus()), [picked]);
  const shown = picked ?? (showsAll ? mistakes : mistakes.slice(0, FIRST_MISTAKES));
  const again = (wanted: number): void => {
    onPick(null);
    searching.again({ days: wanted, table: typed.trim() || undefined });
  };
  const widen = (): void => {
    onPick(null);
    showAll(true);
    list.current?.focus({ preventScroll: true });
  };
  return (
    <Section
      class="mistakes"
      title={t().mistakes}
      note={table === undefined ? t().mistakesText(count(LEAST_ROWS)) : t().ofTable(table)}
      end={
        <div class="row">
          <Choice
            label={t().searchBack}
            options={SEARCH_DAYS.map((one) => [one, t().lastDays(one)] as const)}
            value={days}
            onChoose={again}
          />
          <Button onClick={() => again(days)} text={t().searchAgain} />
        </div>
      }
    >
      <form
        class="row of-table"
        onSubmit={(event) => {
          event.preventDefault();
          again(days);
        }}
      >
        <label class="row">
          <span class="quiet">{t().table}</span>
          <input
            size={20}
            maxLength={200}
            autocomplete="off"
            autocapitalize="none"
            spellcheck={false}
            value={typed}
            onInput={({ currentTarget }) => setTyped(currentTarget.value)}
          />
        </label>
        <Button type="submit" text={t().find} />
        <span class="small quiet">{t().tableText}</span>
      </form>
      <p class="quiet">
        <span role="status">
          {found && t().found(mistakes.length, moment(found.since), moment(found.until))}{' '}
          {state === 'running' && (
            <>
              <StateMark level="work" /> {t().searching}
            </>
          )}
        </span>{' '}
        {detail && <English text={detail} />}
      </p>
      {error && <Failure error={error} />}
      {[...new Set([...searching.warnings, ...(found?.warnings ?? [])])].map((message) => (
        <Warning message={message} />
      ))}
      {found !== null && found.omitted > 0 && (
        <Warning message={t().omitted(count(found.omitted))} />
      )}
      {found && shown.length > 0 && (
        <ul ref={list} tabIndex={-1} aria-label={t().mistakes}>
          {shown.map((mistake) => (
            <Row key={mistake.id} group={group} mistake={mistake} until={found.until} />
          ))}
        </ul>
      )}
      {shown.length < mistakes.length && (
        <Button class="link show-all" onClick={widen} text={t().showAll(mistakes.length)} />
      )}
    </Section>
  );
}
