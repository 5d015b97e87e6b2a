/** The actions that have been started, and their steps. */
import { signal } from '@preact/signals';
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import type { Live } from '../../../../model/live.ts';
import type { Order, Run } from '../../../api/actions.ts';
import { StateMark, type Level } from '../../common/marks.tsx';
import { Warning, Failure } from '../../common/parts.tsx';
import { get, post } from '../../connection.ts';
import { duration } from '../../format.ts';
import { texts } from '../../texts.ts';
import { MergedRows } from './merged.tsx';
import { BroughtBack } from './undone.tsx';

const BUSY_MS = 300;
const CALM_MS = 1_000;

const t = texts({
  en: {
    running: 'It runs, and goes on if you leave this page.',
    done: (took: string) => `Done in ${took}.`,
    failed: (took: string) => `Failed after ${took}.`,
    left: {
      merge:
        'Step 1 of 2: the former rows are ready, but not in their tables until you merge them.',
      conflicts: 'Partly undone: the conflicts were left out. Settle them, then merge again.',
      missing: 'Partly undone: the result of “Bring back” lists what could not come back.',
    },
    waited: (span: string) => ` Writes waited ${span}.`,
    old: 'The console does not answer, so this may be out of date.',
  },
  zh: {
    running: '正在执行，离开本页也会继续。',
    done: (took) => `已完成，用时 ${took}。`,
    failed: (took) => `执行 ${took}后失败。`,
    left: {
      merge: '第 1 步（共 2 步）：原来的行已准备好，合并后才会写回原表。',
      conflicts: '仅部分撤销：有冲突的部分已跳过，请解决冲突后再次合并。',
      missing: '仅部分撤销：有些内容未能找回，详见“找回数据”的结果。',
    },
    waited: (span) => `写入等待了 ${span}。`,
    old: '控制台没有响应，以上内容可能已过时。',
  },
});

/** The newest first. */
const runs = signal<readonly Run[]>([]);
const isOld = signal(false);

let watchers = 0;
let timer: ReturnType<typeof setTimeout> | undefined;
/** Only the answer to the newest question counts. */
let asked = 0;

async function look(): Promise<void> {
  clearTimeout(timer);
  const number = (asked += 1);
  const answer = await get<{ runs: Run[] }>('/api/actions/runs').catch(() => null);
  if (number !== asked) return;
  isOld.value = answer === null;
  if (answer !== null) runs.value = answer.runs;
  const isBusy = answer?.runs.some(({ state }) => state === 'running');
  if (watchers > 0) timer = setTimeout(look, isBusy ? BUSY_MS : CALM_MS);
}

/** Keeps `runs` up to date while the component is shown. */
export function useRuns(): readonly Run[] {
  useEffect(() => {
    if ((watchers += 1) === 1) void look();
    return () => void (watchers -= 1);
  }, []);
  return runs.value;
}

/** The runs that this page has started, and so shows where they were started. */
export const ownRuns = new Set<string>();

export async function startRun(order: Order): Promise<Run> {
  const run = await post<Run>('/api/actions/run', order);
  ownRuns.add(run.id);
  runs.value = [run, ...runs.value.filter(({ id }) => id !== run.id)];
  void look();
  return run;
}

const RUN_LEVELS: Record<Run['state'], Level> = {
  running: 'work',
  done: 'ok',
  failed: 'bad',
};

export const levelOf = ({ state, left }: Run): Level => (left ? 'warn' : RUN_LEVELS[state]);

export function outcomeOf({ request, startedAt, state, ms, left }: Run, { changes }: Live): string {
  if (state === 'running') return t().running;
  if (left) return t().left[left];
  const ended = t()[state](duration(ms));
  if (state === 'failed' || request.kind !== 'switchover') return ended;
  const change = Object.values(changes)
    .flatMap(({ latest }) => latest)
    .find(
      ({ group, kind, to, time }) =>
        kind === 'switchover' &&
        group === (request.group ?? group) &&
        to === request.to &&
        time >= startedAt,
    );
  return change?.waitedMs == null ? ended : ended + t().waited(duration(change.waitedMs));
}

/** The steps are those that the command prints, which is in English. */
export function Steps({ run }: { run: Run }): JSX.Element {
  return (
    <div class="run">
      {run.undone && <BroughtBack {...run.undone} />}
      {run.merged && <MergedRows {...run.merged} />}
      {run.steps.length > 0 && (
        <ol lang="en">
          {run.steps.map(({ text, detail, ms }) => (
            <li>
              <StateMark level={ms === null ? RUN_LEVELS[run.state] : 'ok'} />
              <span>
                {text} {detail && <span class="faint">{detail}</span>}
              </span>
              <span class="faint">{ms !== null && duration(ms)}</span>
            </li>
          ))}
        </ol>
      )}
      {run.warnings.map((text) => (
        <Warning message={text} />
      ))}
      {run.error && <Failure error={run.error} />}
      {run.state === 'running' && isOld.value && <Warning message={t().old} />}
    </div>
  );
}
