/** One action, from its choices and its preview to its last step. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { Live } from '../../../../model/live.ts';
import type { ErrorReport } from '../../../../system/errors.ts';
import type { ActionRequest, Order, Preview, Run } from '../../../api/actions.ts';
import { StateMark } from '../../common/marks.tsx';
import { mistakeText } from '../../common/mistake.ts';
import { Warning, Facts, Note, Button, Command, Failure, Prose } from '../../common/parts.tsx';
import { post } from '../../connection.ts';
import { texts } from '../../texts.ts';
import { Confirm } from './confirm.tsx';
import { faultOf } from './faults.ts';
import { linesOf } from './lines.ts';
import { Changes } from './merged.tsx';
import { actionName } from './names.ts';
import { Options } from './options.tsx';
import { levelOf, outcomeOf, startRun, Steps, useRuns } from './run.tsx';
import { mayOperate, reportOf, whyOff } from './standing.ts';
import './actions.css';

export const words = texts({
  en: {
    lines: { what: 'What happens', clients: 'Clients notice', takes: 'Takes', back: 'Way back' },
    asking: 'Asking the cluster what this would do…',
    refused: 'This is not possible now: ',
    waiting: (successor: string) => `Wait until ${successor} has taken over.`,
    viewer:
      'You are a viewer, and cannot start actions. `pgorbit console` makes a link for an operator.',
    lost: 'The console that started this action has ended. The agents complete what they had begun, except a backup: see the events.',
    again: 'Back to the preview',
    merge: 'Merge the rows…',
  },
  zh: {
    lines: { what: '会发生什么', clients: '对客户端的影响', takes: '用时', back: '如何撤回' },
    asking: '正在向集群确认该操作的影响……',
    refused: '现在无法执行：',
    waiting: (successor) => `请等 ${successor} 接管完成。`,
    viewer: '你是查看者，不能执行操作。运行 `pgorbit console` 可生成操作员的登录链接。',
    lost: '发起该操作的控制台已退出。除备份外，已开始的工作会由 agent 继续完成，请查看事件。',
    again: '返回预览',
    merge: '合并数据…',
  },
});

/** Lets the user finish a word, and the cluster a burst of changes, before a preview is asked for. */
const SETTLE_MS = 150;
/** The number of connections, and the reasons for a refusal, also change without the status. */
const RENEW_MS = 10_000;

/** Changes when a preview may have become wrong. */
const stateOf = ({ status: { groups, paused, change } }: Live): string =>
  JSON.stringify([
    paused?.since,
    change?.id,
    groups.map(({ term, primary, operation, members }) => [
      [term, primary, operation],
      members.map(({ name, state, pid, stoppedSince }) => [name, state, pid, stoppedSince]),
    ]),
  ]);

type Answer = { wanted: ActionRequest } & ({ preview: Preview } | { error: ErrorReport });

/** The latest answer, which may be for an earlier choice. Asks again whenever `state` changes. */
function usePreview(
  wanted: ActionRequest,
  pinned: ActionRequest | null,
  state: string | null,
): Answer | null {
  const [answer, setAnswer] = useState<Answer | null>(null);
  useEffect(() => {
    if (state === null) return undefined;
    let isCurrent = true;
    const look = async (): Promise<void> => {
      const got = await post<Preview>('/api/actions/preview', pinned ?? wanted).then(
        (preview) => ({ wanted, preview }),
        (error: unknown) => ({ wanted, error: reportOf(error) }),
      );
      if (!isCurrent) return;
      setAnswer(got);
      timer = setTimeout(look, RENEW_MS);
    };
    let timer = setTimeout(look, answer === null ? 0 : SETTLE_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [wanted, pinned, state]);
  // The preview of an undo's first step says nothing about its merge.
  return answer && 'merge' in answer.wanted === 'merge' in wanted ? answer : null;
}

const triggersIn = (error: ErrorReport | null): string | undefined =>
  error?.reason === 'always-triggers' ? error.subject : undefined;

interface Props {
  live: Live;
  request: ActionRequest;
  /** Shown when the action has ended, in place of the button that leads back to the preview. */
  after?: ComponentChildren;
}

export function ActionPanel({ live, request, after }: Props): JSX.Element {
  const [wanted, setWanted] = useState(request);
  /** Keeps what the cluster has chosen, such as the new primary, from changing between two clicks. */
  const [pinned, setPinned] = useState<ActionRequest | null>(null);
  const [started, setStarted] = useState<Run | null>(null);
  const [sending, setSending] = useState<{ error: ErrorReport | null } | null>(null);
  const isSending = sending?.error === null;
  const off = whyOff() ?? faultOf(wanted);
  const asks = started === null && !isSending && off === null;
  const answer = usePreview(wanted, pinned, asks ? stateOf(live) : null);
  const preview = answer !== null && 'preview' in answer ? answer.preview : null;
  const demanded = preview?.state === 'refused' ? triggersIn(preview.refusal) : undefined;
  /** Only a refusal names them, and they stay in view after the choice. */
  const triggers = useRef(demanded);
  triggers.current = demanded ?? triggers.current;
  const mustChoose = triggers.current !== undefined && !('alwaysTriggers' in wanted);
  const ready = preview?.state === 'ready' && !mustChoose ? preview : null;
  const { status } = live;
  const group =
    status.groups.find(({ name }) => 'group' in wanted && name === wanted.group) ??
    status.groups[0];

  const choose = (next: ActionRequest): void => {
    setWanted(next);
    setPinned(null);
    setSending(null);
  };
  const confirm = (order: Order): void => {
    setSending({ error: null });
    startRun(order).then(setStarted, (error: unknown) => setSending({ error: reportOf(error) }));
  };

  if (started !== null) {
    const back = (next: ActionRequest, named?: string): void => {
      triggers.current = named ?? triggers.current;
      choose({ ...next });
      setStarted(null);
    };
    return (
      <Started live={live} started={started} onNext={back}>
        {after ?? <Button onClick={() => back(request)} text={words().again} />}
      </Started>
    );
  }
  const obstacle =
    off !== null
      ? { message: off }
      : preview?.state === 'waiting'
        ? { message: words().waiting(preview.successor) }
        : preview?.state === 'refused' && demanded === undefined
          ? { message: `${words().refused}${preview.refusal.message}`, hint: preview.refusal.hint }
          : null;
  const isCurrent = answer?.wanted === wanted;
  return (
    <div class="act-panel">
      {group && (
        <div class="act-options">
          <Options
            status={status}
            group={group}
            request={wanted}
            chosen={ready?.order.request ?? pinned ?? undefined}
            triggers={triggers.current}
            change={(fields) =>
              choose(JSON.parse(JSON.stringify({ ...wanted, ...fields })) as ActionRequest)
            }
          />
        </div>
      )}
      <div role="status" class="act-status">
        {obstacle ? (
          <Warning {...obstacle} />
        ) : (
          !ready && !isCurrent && <p class="quiet">{words().asking}</p>
        )}
      </div>
      {answer !== null && 'error' in answer && off === null && <Failure error={answer.error} />}
      {ready && off === null && (
        <>
          {ready.effect.undo && (
            <div class="undo-plan">
              <b>{mistakeText(ready.effect.undo.mistake)}</b>
              <ul lang="en">
                {ready.effect.undo.steps.map((text) => (
                  <li>{text}</li>
                ))}
              </ul>
              {ready.effect.undo.changes && <Changes changes={ready.effect.undo.changes} />}
            </div>
          )}
          <Facts
            isOld={!isCurrent}
            rows={Object.entries(linesOf(ready.order.request, ready.effect)).map(([line, text]) => [
              words().lines[line as 'what'],
              <Prose text={text} />,
            ])}
          />
          {ready.effect.warnings.map((text) => (
            <Warning message={text} />
          ))}
          {mayOperate() ? (
            <Confirm
              key={ready.order.basis}
              preview={ready}
              isEnabled={isCurrent && !isSending}
              onArm={() => setPinned(ready.order.request)}
              onConfirm={confirm}
            />
          ) : (
            <Note text={words().viewer} />
          )}
        </>
      )}
      {sending?.error && <Failure error={sending.error} />}
      {preview && faultOf(wanted) === null && <Command text={preview.command} />}
    </div>
  );
}

interface StartedProps {
  live: Live;
  started: Run;
  /** Shows the preview of the action that follows. */
  onNext: (request: ActionRequest, triggers?: string) => void;
  children: ComponentChildren;
}

function Started({ live, started, onNext, children }: StartedProps): JSX.Element {
  const known = useRuns().find(({ id }) => id === started.id);
  const last = useRef(started);
  const run = (last.current = known ?? last.current);
  const isLost = known === undefined && run.state === 'running';
  const { request, left } = run;
  // A merge that has to insert rows anew can meet triggers that its preview has not.
  const triggers = triggersIn(run.error);
  const isStopped = run.merged?.merged === false;
  const offered: ActionRequest | null =
    request.kind === 'undo' && (left === 'merge' || left === 'conflicts' || isStopped || triggers)
      ? { ...request, merge: isStopped ? 'rest' : left ? 'all' : request.merge }
      : null;
  const isOver =
    request.kind === 'undo' ? levelOf(run) === 'ok' : isLost || run.state !== 'running';
  const head = useRef<HTMLParagraphElement>(null);
  // The button that had the focus is gone.
  useEffect(() => head.current?.focus(), []);
  return (
    <div class="act-panel">
      <p ref={head} tabIndex={-1} role="status" class="act-outcome">
        <StateMark level={isLost ? 'unknown' : levelOf(run)} />
        <span>
          <b>{actionName(run.request)}</b> {isLost ? words().lost : outcomeOf(run, live)}
        </span>
      </p>
      {offered && (
        <div class="row">
          <Button
            class="button main"
            onClick={() => onNext(offered, triggers)}
            text={words().merge}
          />
        </div>
      )}
      {!isLost && <Steps run={run} />}
      <Command text={run.command} />
      {isOver && <div class="row">{children}</div>}
    </div>
  );
}
