/** Choosing a moment, and what a restore to it would take. */
import type { JSX } from 'preact';
import { useId, useState } from 'preact/hooks';
import type { ChangeOfPrimary } from '../../../../model/live.ts';
import type { Span } from '../../../../model/recovery.ts';
import type { History } from '../../../api/history.ts';
import {
  commandsFor,
  estimateMs,
  estimateRoom,
  planAt,
  rangesOf,
  readMoment,
  writeMoment,
  type Backups,
  type Refusal,
  type Way,
} from '../../../api/storage.ts';
import { StateMark } from '../../common/marks.tsx';
import { Note, Button, Command, Section } from '../../common/parts.tsx';
import { useFetched } from '../../common/use-fetched.ts';
import { useSettled } from '../../common/use-settled.ts';
import { bytes, date, duration, moment, zone } from '../../format.ts';
import { closeAxis, MINUTE, wholeAxis } from './axis.ts';
import { Commits, Lens, TimeBar } from './bars.tsx';
import type { Marking } from './mistakes.tsx';
import { t } from './texts.ts';
import { openAction } from '../actions/dialog.tsx';
import { mayOperate } from '../actions/standing.ts';

/** `centre` is that of the lower bar, which stays in place while the moment moves on it. */
export interface Chosen {
  at: number;
  centre: number;
}

interface RestoreProps {
  backups: Backups;
  spans: readonly Span[];
  changes: readonly ChangeOfPrimary[];
  marking: Marking;
  now: number;
  chosen: Chosen;
  onChoose: (chosen: Chosen) => void;
}

const exactly = (at: number): string => moment(at, at % 1000 === 0 ? 's' : 'ms');

const keyItem = (kind: string, name: string | undefined): JSX.Element => (
  <li>
    <i class={kind} /> {name}
  </li>
);

export function Restore({
  backups,
  spans,
  changes,
  marking,
  now,
  chosen,
  onChoose,
}: RestoreProps): JSX.Element {
  const { window, isSharded, group } = backups;
  const { at } = chosen;
  const onlyEnds = isSharded && spans.length === 0;
  const [typed, setTyped] = useState<string | null>(null);
  const id = useId();
  const whole = wholeAxis(window.backups, spans, at, now);
  const close = closeAxis(chosen.centre, now);
  const end = useSettled(close.to, 150);
  const query = { group, member: '', ...closeAxis(end, end) };
  const history = useFetched<History>(isSharded ? null : '/api/history', query, 10_000).data;
  const plan = planAt(window.backups, spans, at);
  const isWrong = typed !== null && readMoment(typed, at) === null;

  const choose = (ms: number, keepsBar = false): void => {
    setTyped(null);
    onChoose({
      at: ms,
      centre: keepsBar && ms >= close.from && ms <= close.to ? chosen.centre : ms,
    });
  };
  const ends = window.backups.map(({ stoppedAt }) => stoppedAt);
  const snap = (ms: number): number =>
    ends.reduce((a, b) => (Math.abs(b - ms) < Math.abs(a - ms) ? b : a));
  const step = (steps: number, sizeMs: number, keepsBar: boolean): void => {
    if (!Number.isFinite(steps)) {
      const { before, after } = planAt(window.backups, spans, steps) as Refusal;
      choose(before ?? after ?? at);
    } else if (onlyEnds) choose(ends[ends.indexOf(at) + steps] ?? at);
    else choose(at + steps * sizeMs, keepsBar);
  };
  // Nothing before the first backup can be restored, nor a time that has no marks in a sharded cluster.
  const before = { from: 0, to: spans[0]?.from ?? now, obstacle: 'pruned' } as const;
  const shown = {
    ranges: [before, ...rangesOf(spans)],
    backups: window.backups,
    changes,
    marking,
    at,
    spoken: `${exactly(at)}: ${plan.to === 'nothing' ? t().cannot : t().can}`,
  };
  const daysStep = whole.to - whole.from > 2880 * MINUTE ? [60, 1440] : [1, 10];
  return (
    <Section
      class="restore"
      title={t().restore}
      note={(onlyEnds ? t().onlyBackups : t().howToChoose)(zone(at))}
    >
      <TimeBar
        {...shown}
        kind="days"
        axis={whole}
        onPoint={(ms) => choose(onlyEnds ? snap(ms) : ms)}
        onStep={(steps, isLarge) => step(steps, daysStep[Number(isLarge)]! * MINUTE, false)}
      />
      {!onlyEnds && (
        <>
          <Lens whole={whole} close={close} />
          <TimeBar
            {...shown}
            kind="minutes"
            axis={close}
            onPoint={(ms) => choose(ms, true)}
            onStep={(steps, isLarge) => step(steps, isLarge ? MINUTE : 1000, true)}
          >
            {history && <Commits history={history} axis={close} />}
          </TimeBar>
        </>
      )}
      <ul class="time-key row small quiet">
        {keyItem('backup full', t().fullBackup)}
        {keyItem('backup incremental', t().kinds['incremental'])}
        {!onlyEnds && keyItem('can', t().can)}
        {keyItem('cannot', t().cannot)}
        {changes.length > 0 && keyItem('new-primary', t().newPrimary)}
        {marking.mistakes.length > 0 && keyItem('mistake', t().mistake)}
      </ul>
      {!onlyEnds && (
        <div class="row moment">
          <label for={id} class="quiet">
            {t().moment}
          </label>
          <input
            id={id}
            class="mono"
            size={29}
            autocomplete="off"
            spellcheck={false}
            value={typed ?? writeMoment(at)}
            aria-invalid={isWrong}
            aria-describedby={`${id}-says`}
            onInput={({ currentTarget: { value } }) => {
              const ms = readMoment(value, at);
              if (ms !== null) choose(ms);
              setTyped(value);
            }}
            onBlur={() => isWrong || setTyped(null)}
          />
          <Button title={t().earlier} onClick={() => step(-1, 1000, true)} text="−1 s" />
          <Button title={t().later} onClick={() => step(1, 1000, true)} text="+1 s" />
        </div>
      )}
      {isWrong ? (
        <Refused
          id={`${id}-says`}
          text={t().notAMoment(writeMoment(Math.ceil((ends.at(-1) ?? at) / 1000) * 1000))}
        />
      ) : plan.to === 'nothing' ? (
        <>
          <Refused
            id={`${id}-says`}
            text={
              isSharded && plan.reason !== 'early'
                ? t().unmarked
                : (t().refused[plan.reason] ?? t().cannot)
            }
          />
          <p class="row nearest">
            {(plan.before ?? plan.after) !== null && <span class="quiet">{t().nearest}</span>}
            {[plan.before, plan.after].map(
              (ms) => ms !== null && <Button onClick={() => choose(ms)} text={exactly(ms)} />,
            )}
          </p>
        </>
      ) : (
        <Plan id={`${id}-says`} backups={backups} way={plan} />
      )}
    </Section>
  );
}

function Refused({ id, text }: { id: string; text: string }): JSX.Element {
  return (
    <p id={id} class="refused" role="status">
      <StateMark level="warn" /> {text}
    </p>
  );
}

function Plan({ id, backups, way }: { id: string; backups: Backups; way: Way }): JSX.Element {
  const { at, backup } = way;
  const { test } = backups.window;
  const commands = commandsFor(backups, way);
  // How much WAL lies before a mark is not known.
  const isMark = backups.isSharded && way.to === 'moment';
  const takes = estimateMs(way, test);
  const branch = (): void =>
    openAction({ kind: 'branch-create', group: backups.group, at: new Date(at).toISOString() });
  const says = isMark ? t().makesMark : way.to === 'moment' ? t().makes : t().makesEnd;
  return (
    <>
      <div class="plan">
        <div>
          <p id={id}>
            {says(commands.name, exactly(at), backups.cluster)} {way.abandoned && t().abandoned}
          </p>
          {mayOperate() &&
            way.to === 'moment' &&
            !isMark &&
            backups.window.damaged.length === 0 && (
              <>
                <Button class="button main" onClick={branch} text={t().branch} />
                <p class="small quiet run-on">{t().branchText}</p>
              </>
            )}
        </div>
        <dl class="facts">
          <dt>{t().builtFrom}</dt>
          <dd title={backup.label}>
            {t().built(moment(backup.stoppedAt, 'min'), backup.needs.backups)}
          </dd>
          {way.to === 'moment' && (
            <>
              <dt>{t().wal}</dt>
              <dd>
                {isMark
                  ? duration(at - backup.stoppedAt)
                  : t().walOf(duration(at - backup.stoppedAt), bytes(way.walBytes))}
              </dd>
            </>
          )}
          {!isMark && (
            <>
              <dt>{t().takes}</dt>
              <dd>
                {takes === null
                  ? t().unmeasured
                  : t().byTest(duration(Math.ceil(takes / 1000) * 1000), date(test!.startedAt))}
              </dd>
            </>
          )}
          <dt>{t().needs}</dt>
          <dd>{t().free(bytes(estimateRoom(way)))}</dd>
        </dl>
      </div>
      <Command text={commands.asNew} />
      <p class="small quiet run-on">{t().runOn(backups.host)}</p>
      {commands.inPlace !== null && (
        <details>
          <summary>{t().inPlace}</summary>
          <Note text={t().inPlaceText} />
          <Command text={commands.inPlace} />
        </details>
      )}
    </>
  );
}
