/**
 * The child process in which an agent prepares the data of a restore in place
 * (members/postgres/preparation.ts). It runs one job, and gives up if the agent exits.
 */
import { dirname } from 'node:path';
import type { PreparationJob, PreparationNews } from '../../../members/postgres/restore-process.ts';
import { inheritBook } from '../../../system/addresses.ts';
import { toReport } from '../../../system/errors.ts';
import { useProgramsIn } from '../../../system/programs.ts';
import type { Control } from '../../control.ts';
import { prepareData } from './prepare.ts';

/** Each piece of news makes the agent send a report. */
const DETAIL_MS = 500;

const ending = new AbortController();
for (const event of ['SIGTERM', 'disconnect']) process.on(event, () => ending.abort());

const ignore = (): void => {};

function send(news: PreparationNews, then: () => void = ignore): void {
  if (process.connected) process.send?.(news, then);
  else then();
}

function controlFor({ home, cluster }: PreparationJob): Control {
  let doing = '';
  let sentAt = 0;
  const detail = (text: string): void => {
    if (text !== '' && performance.now() - sentAt < DETAIL_MS) return;
    sentAt = performance.now();
    send({ doing, detail: text });
  };
  const step = (text: string): void => {
    doing = text;
    detail('');
  };
  const silent = { done: ignore, note: ignore, warn: ignore, report: ignore };
  return {
    home,
    env: process.env,
    cwd: '/',
    wantedCluster: cluster,
    timeoutMs: undefined,
    signal: ending.signal,
    progress: { ...silent, step, detail, background: undefined },
  };
}

inheritBook();
// This process runs from the agent's copy of the programs, and so do its own children.
useProgramsIn(dirname(import.meta.dirname));
process.once('message', (job: PreparationJob) => {
  prepareData(controlFor(job), job).then(
    (prepared) => send({ prepared }, () => process.exit()),
    (error: unknown) => send({ error: toReport(error) }, () => process.exit()),
  );
});
