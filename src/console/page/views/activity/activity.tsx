/** What is the database doing? It covers all groups, since a session may use several. */
import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';
import {
  LONG_WAIT_MS,
  STATEMENT_ORDERS,
  WRAPAROUND_AGE,
  type StatementOrder,
} from '../../../../model/top.ts';
import type { ErrorReport } from '../../../../system/errors.ts';
import { printable } from '../../../../system/printable.ts';
import type { ActivityAnswer } from '../../../api/activity.ts';
import type { Level } from '../../common/marks.tsx';
import {
  Button,
  Choice,
  Empty,
  Failure,
  Note,
  Section,
  Sentence,
  Table,
  Warning,
} from '../../common/parts.tsx';
import { useFetched } from '../../common/use-fetched.ts';
import { post } from '../../connection.ts';
import { bytes, count, delay, list, percent } from '../../format.ts';
import { mayOperate, reportOf } from '../actions/standing.ts';
import type { View, ViewProps } from '../view.ts';
import { Below, Query, Sessions, type Send } from './sessions.tsx';
import { t } from './texts.ts';
import './activity.css';

const EVERY_MS = 2_000;

export const activity: View = { title: () => t().title, Page };

function headOf({ counts, locks, problems }: ActivityAnswer): { level: Level; head: string } {
  // Short waits are part of any load.
  if (counts.waiting > 0 && locks.some(({ lock }) => (lock?.waitedMs ?? 0) >= LONG_WAIT_MS))
    return { level: 'warn', head: t().waiting(counts.waiting) };
  return problems.length > 0
    ? { level: 'unknown', head: t().partly(counts.sessions) }
    : { level: 'ok', head: (counts.waiting > 0 ? t().brief : t().calm)(counts.sessions) };
}

const some = (shown: number, all: number): string => (shown < all ? t().some(shown, all) : '');

function Page({ live }: ViewProps): JSX.Element {
  const [sort, setSort] = useState<StatementOrder>('total');
  const [search, setSearch] = useState('');
  const [isPaused, setPaused] = useState(false);
  const [outcome, setOutcome] = useState<{ text?: string; error?: ErrorReport }>({});
  const path = isPaused ? null : '/api/activity';
  const { data, error } = useFetched<ActivityAnswer>(path, { sort, search }, EVERY_MS);
  // The tables stay during a pause, and while another order or search is fetched.
  const last = useRef(data);
  const top = (last.current = data ?? last.current);
  const unknown = { level: 'unknown', head: t().unknown } as const;
  const failure = error && <Failure error={error} />;
  if (top === null)
    return <Sentence {...(error ? unknown : { head: t().asking })}>{failure}</Sentence>;

  const send: Send = async (id, signal) => {
    try {
      await post('/api/activity/signal', { id, signal });
      setOutcome({ text: t().sent[signal](id) });
    } catch (cause) {
      setOutcome({ error: reportOf(cause) });
    }
    setPaused(false);
  };
  const { counts, locks, sessions, totals, statementsOff } = top;
  return (
    <>
      <Sentence
        {...(error ? unknown : headOf(top))}
        text={t().counts(
          counts.active,
          counts.idleInTransaction,
          counts.longTransactions,
          counts.queued,
        )}
      >
        {failure}
      </Sentence>
      <div class={error ? 'activity old' : 'activity'}>
        <div class="activity-bar">
          <div class="row">
            <Button onClick={() => setPaused(!isPaused)} text={isPaused ? t().resume : t().pause} />
            <span class="quiet" aria-live="polite">
              {mayOperate() ? outcome.text : t().forOperators}
            </span>
          </div>
          {outcome.error && <Failure error={outcome.error} />}
        </div>
        {top.problems.map(({ subject, message, hint }) => (
          <Warning message={t().missing(subject, message)} hint={hint} />
        ))}
        {locks.length > 0 && (
          <Section title={t().locks} note={`${t().endNote} ${some(locks.length, totals.locks)}`}>
            <Sessions label={t().locks} rows={locks} send={send} />
          </Section>
        )}
        <Section
          title={t().sessions}
          note={`${t().oldestFirst} ${some(sessions.length, totals.sessions)}`}
          end={
            <input
              type="search"
              maxLength={256}
              aria-label={t().search}
              placeholder={t().search}
              value={search}
              onInput={({ currentTarget }) => {
                setSearch(currentTarget.value);
                setPaused(false);
              }}
            />
          }
        >
          {sessions.length > 0 ? (
            <Sessions label={t().sessions} rows={sessions} send={send} />
          ) : (
            <Note text={t().none} />
          )}
        </Section>
        <Section
          title={t().statements}
          end={
            top.statements.length > 0 && (
              <Choice
                label={t().sort}
                options={STATEMENT_ORDERS.map((one) => [one, t().orders[one]] as const)}
                value={sort}
                onChoose={(one) => {
                  setSort(one);
                  setPaused(false);
                }}
              />
            )
          }
        >
          {statementsOff.length > 0 && (
            <Empty
              text={t().off(list(statementsOff))}
              command={`pgorbit top enable --cluster ${top.cluster}`}
            />
          )}
          {top.statements.length > 0 ? (
            <Statements top={top} />
          ) : (
            statementsOff.length === 0 && <Note text={t().none} />
          )}
        </Section>
        <Section title={t().databases} note={t().wraparoundNote}>
          <Databases top={top} hasGroups={live.status.groups.length > 1} />
        </Section>
      </div>
    </>
  );
}

function Statements({ top }: { top: ActivityAnswer }): JSX.Element {
  const { total, mean, calls, rows } = t().orders;
  return (
    <Table
      class="activity-statements"
      label={t().statements}
      rows={top.statements}
      keyOf={(one) => JSON.stringify([one.group, one.member, one.user, one.database, one.queryId])}
      columns={[
        {
          title: t().query,
          cell: ({ query, queryId, user, database, member }) => (
            <>
              <Query text={query ?? queryId} />
              <Below parts={[user, database, member]} />
            </>
          ),
        },
        {
          title: total,
          figure: true,
          cell: ({ totalMs, share }) => (
            <>
              {delay(totalMs)}
              <Below parts={[percent(share)]} />
            </>
          ),
        },
        { title: mean, figure: true, cell: (one) => delay(one.meanMs) },
        { title: calls, figure: true, cell: (one) => count(one.calls) },
        { title: rows, figure: true, cell: (one) => count(one.rows) },
      ]}
    />
  );
}

function Databases({ top, hasGroups }: { top: ActivityAnswer; hasGroups: boolean }): JSX.Element {
  return (
    <Table
      label={t().databases}
      rows={top.databases}
      keyOf={({ group, name }) => `${group}/${name}`}
      columns={[
        {
          title: t().database,
          cell: ({ name, group }) => printable(hasGroups ? `${name} · ${group}` : name),
        },
        { title: t().size, figure: true, cell: (one) => bytes(one.bytes) },
        { title: t().xidAge, figure: true, wide: true, cell: (one) => count(one.xidAge) },
        {
          title: t().multixactAge,
          figure: true,
          wide: true,
          cell: (one) => count(one.multixactAge),
        },
        {
          title: t().wraparound,
          figure: true,
          cell: (one) => percent(Math.max(one.xidAge, one.multixactAge) / WRAPAROUND_AGE),
        },
      ]}
    />
  );
}
