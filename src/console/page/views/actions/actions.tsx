/** The view of actions. `#actions/KIND` opens one. */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { offersUndo, type ActionRequest, type Run } from '../../../api/actions.ts';
import { StateMark } from '../../common/marks.tsx';
import { Command, Section, Sentence } from '../../common/parts.tsx';
import { clock, day, duration, zone } from '../../format.ts';
import { texts } from '../../texts.ts';
import { MistakeList } from '../storage/mistakes.tsx';
import { useMistakes } from '../storage/use-mistakes.ts';
import type { View, ViewProps } from '../view.ts';
import { actionName } from './names.ts';
import { offersOf } from './options.tsx';
import { ActionPanel, words } from './panel.tsx';
import { COSTS, rowTexts, type RowKind } from './rows.ts';
import { levelOf, ownRuns, Steps, useRuns } from './run.tsx';
import { mayOperate, whyOff } from './standing.ts';

const t = texts({
  en: {
    title: 'Actions',
    calm: 'Each says first what clients will notice. Nothing starts before you confirm.',
    off: 'Actions are off',
    wait: 'Actions wait',
    running: (what: string) => `In progress: ${what}`,
    recent: 'Started in this console',
    states: {
      running: 'runs',
      done: 'done',
      failed: 'failed',
      merge: 'step 1 of 2',
      conflicts: 'conflicts left',
      missing: 'partly undone',
    },
  },
  zh: {
    title: '操作',
    calm: '每项操作都先说明对客户端的影响。确认之前不会执行。',
    off: '操作暂不可用',
    wait: '操作需要等待',
    running: (what) => `进行中：${what}`,
    recent: '从本控制台发起的操作',
    states: {
      running: '进行中',
      done: '已完成',
      failed: '失败',
      merge: '第 1 步，共 2 步',
      conflicts: '仍有冲突',
      missing: '仅部分撤销',
    },
  },
});

function headOf({ live, group }: ViewProps, runs: readonly Run[]): { head: string; text: string } {
  const off = whyOff();
  if (off !== null) return { head: t().off, text: off };
  const changing = live.changing[group.name];
  if (changing?.kind === 'failover') return { head: t().wait, text: words().waiting(changing.to) };
  const own = runs.find(({ state }) => state === 'running');
  // The status also knows what was started on the command line, or through another host.
  const busy = own ? actionName(own.request) : (group.operation ?? live.status.change?.command);
  if (busy != null) return { head: t().title, text: t().running(busy) };
  return { head: t().title, text: mayOperate() ? t().calm : words().viewer };
}

/** An undo begins with the choice of a mistake. */
function Mistakes({ group }: { group: string }): JSX.Element {
  const searching = useMistakes(group);
  return (
    <div class="act-panel">
      <MistakeList
        group={group}
        searching={searching}
        mistakes={searching.found?.mistakes ?? []}
        picked={null}
        onPick={() => undefined}
      />
    </div>
  );
}

interface RowProps extends Pick<ViewProps, 'live' | 'group'> {
  kind: RowKind;
  offer: ActionRequest | undefined;
  isOpen: boolean;
  setOpen: (isOpen: boolean) => void;
}

function Row({ live, group, kind, offer, isOpen, setOpen }: RowProps): JSX.Element | null {
  // An open row stays when its action has made itself unnecessary.
  const last = useRef(offer);
  const request = (last.current = offer ?? (isOpen ? last.current : undefined));
  if (kind === 'undo' ? !offersUndo(live.status) : request === undefined) return null;
  const [title, text] = rowTexts().rows[kind];
  const cost = COSTS[kind];
  return (
    <details
      class="act"
      open={isOpen}
      onToggle={({ currentTarget }) => setOpen(currentTarget.open)}
    >
      <summary>
        <b>{title}</b>
        <span class="quiet">{text}</span>
        <span class={cost === 'nothing' ? 'small faint' : 'small'}>
          {cost === 'deletes' && <StateMark level="warn" />} {rowTexts().costs[cost]}
        </span>
      </summary>
      {isOpen &&
        (request ? <ActionPanel live={live} request={request} /> : <Mistakes group={group.name} />)}
    </details>
  );
}

function Recent({ run }: { run: Run }): JSX.Element {
  const { state, request, startedAt, ms } = run;
  const [wasRunning] = useState(state === 'running' && !ownRuns.has(run.id));
  return (
    <details class="act" open={wasRunning || undefined}>
      <summary>
        <span class="quiet">
          {day(startedAt)} {clock(startedAt)}
        </span>
        <span>
          <StateMark level={levelOf(run)} /> {actionName(request)}
          {'group' in request && ` · ${request.group}`}
        </span>
        <span class="small">
          {t().states[run.left ?? state]}
          {ms !== null && ` · ${duration(ms)}`}
        </span>
      </summary>
      <div class="act-panel">
        <Steps run={run} />
        <Command text={run.command} />
      </div>
    </details>
  );
}

function Page(props: ViewProps): JSX.Element {
  const { live, group, args } = props;
  const runs = useRuns();
  const [open, setOpen] = useState(args[0]);
  useEffect(() => setOpen(args[0]), [args]);
  const offerOf = (kind: RowKind): ActionRequest | undefined => {
    const offers = offersOf(live.status, group, kind);
    // The harmless choice comes first: the cluster's own for a switchover, and a replica otherwise.
    const harmless = (one: ActionRequest): boolean =>
      !('to' in one) && !('member' in one && one.member === group.primary);
    return offers.find(harmless) ?? offers[0];
  };
  return (
    <>
      <Sentence {...headOf(props, runs)} />
      <div class="acts">
        {(Object.keys(COSTS) as RowKind[]).map((kind) => (
          <Row
            key={`${group.name}/${kind}`}
            live={live}
            group={group}
            kind={kind}
            offer={offerOf(kind)}
            isOpen={open === kind}
            setOpen={(isOpen) => setOpen((now) => (isOpen ? kind : now === kind ? undefined : now))}
          />
        ))}
      </div>
      {runs.length > 0 && (
        <Section title={t().recent} note={zone()}>
          {runs.map((run) => (
            <Recent key={run.id} run={run} />
          ))}
        </Section>
      )}
    </>
  );
}

export const actions: View = { title: () => t().title, Page };
