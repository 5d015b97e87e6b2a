/** A table of sessions, which may be a tree, with the buttons that cancel and end them. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import {
  LONG_TRANSACTION_MS,
  type Signal,
  type TopSession,
  type TreeLine,
} from '../../../../model/top.ts';
import { printable } from '../../../../system/printable.ts';
import { StateMark } from '../../common/marks.tsx';
import { Button, Table, type Column } from '../../common/parts.tsx';
import { DASH, duration } from '../../format.ts';
import { mayOperate } from '../actions/standing.ts';
import { stateWords, t } from './texts.ts';

type Row = TopSession & Partial<TreeLine>;
export type Send = (id: string, signal: Signal) => Promise<void>;

/** A click this soon after a row has moved was meant for the one that stood there before. */
const SETTLE_MS = 800;
const SHORT_QUERY = 90;

export function Query({ text }: { text: string | null }): JSX.Element {
  const whole = printable(text ?? DASH);
  if (whole.length <= SHORT_QUERY) return <code class="activity-query">{whole}</code>;
  return (
    <details class="activity-query">
      <summary class="mono">{whole.slice(0, SHORT_QUERY)}…</summary>
      <code>{whole}</code>
    </details>
  );
}

/** A second line in a cell. */
export const Below = ({
  parts,
}: {
  parts: (string | number | null | undefined)[];
}): JSX.Element => <div class="small faint">{printable(parts.filter(Boolean).join(' · '))}</div>;

/** One click ends the holder of a lock. Any other session needs a second one. */
function Buttons({ row, at, send }: { row: Row; at: number; send: Send }): JSX.Element {
  const [settledAt, settle] = useState<number | null>(null);
  const [asked, ask] = useState<Signal | null>(null);
  const [isSending, setSending] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => settle(at), SETTLE_MS);
    return () => clearTimeout(timer);
  }, [at]);
  if (!row.endable) return <span class="small faint">{t().kinds[row.kind]}</span>;
  const isHolder = row.depth === 0;
  const click = (signal: Signal): void => {
    if (!isHolder && asked !== signal) return ask(signal);
    ask(null);
    setSending(true);
    void send(row.id, signal).finally(() => setSending(false));
  };
  const button = (signal: Signal): JSX.Element => {
    const text = (asked === signal ? t().sure : t().signals)[signal];
    return (
      <Button
        class={asked === signal || (isHolder && signal === 'end') ? 'button danger' : 'link small'}
        aria-label={`${text} ${row.id}`}
        disabled={isSending || (isHolder && settledAt !== at)}
        onClick={() => click(signal)}
        onBlur={() => ask(null)}
        text={text}
      />
    );
  };
  return (
    <div class="activity-buttons">
      {button('end')}
      {!row.state.startsWith('idle') && button('cancel')}
    </div>
  );
}

function stateOf({ lock, state }: Row): string {
  if (lock === null) return stateWords(state);
  const what = lock.type === 'transactionid' ? t().row : t().aLock(lock.type);
  return t().waitsFor(printable(lock.relation ?? what));
}

interface SessionsProps {
  label: string;
  rows: readonly Row[];
  send: Send;
}

export function Sessions({ label, rows, send }: SessionsProps): JSX.Element {
  const columns: Column<Row>[] = [
    {
      title: t().session,
      cell: ({ id, user, database, member, pid, depth = 0, blocks = 0 }) => (
        <div
          class={depth > 0 ? 'activity-waiter' : undefined}
          style={{ marginLeft: `${14 * Math.min(depth, 6)}px` }}
        >
          {printable([user, database].filter(Boolean).join(' @ '))}
          <Below parts={[id, member, pid]} />
          {blocks > 0 && <b class="small">{t().blocks(blocks)}</b>}
        </div>
      ),
    },
    {
      title: t().client,
      cell: ({ client, application, via }) => (
        <>
          {client ?? DASH}
          <Below parts={[application, via]} />
        </>
      ),
    },
    {
      title: t().state,
      cell: (row) => {
        const ms = row.lock?.waitedMs ?? row.stateMs;
        return (
          <>
            {stateOf(row)}
            <Below parts={[ms && duration(ms), row.lock?.mode ?? row.wait]} />
          </>
        );
      },
    },
    {
      title: t().transaction,
      figure: true,
      cell: ({ transactionMs: ms }) => (
        <>
          {(ms ?? 0) >= LONG_TRANSACTION_MS && <StateMark level="warn" />} {duration(ms)}
        </>
      ),
    },
  ];
  if (mayOperate())
    columns.push(
      { title: t().query, cell: ({ query }) => <Query text={query} /> },
      {
        title: t().actions,
        cell: (row) => <Buttons row={row} at={rows.indexOf(row)} send={send} />,
      },
    );
  return (
    <Table
      class="activity-sessions"
      label={label}
      columns={columns}
      rows={rows}
      keyOf={({ id }) => id}
    />
  );
}
