/**
 * The child process in which an agent carries out or rehearses a major upgrade
 * (members/postgres/upgrade-process.ts). It runs as PostgreSQL's account, and gives up if the agent
 * exits. Its standard output is the member's upgrade.log.
 */
import { once } from 'node:events';
import { toReport } from '../../system/errors.ts';
import { giveUpRoot } from '../../system/give-up-root.ts';
import type { Answer, Progress, UpgradeJob, UpgradeNews } from './job.ts';
import { endUpgradeProcesses } from './processes.ts';
import { upgrade } from './upgrade.ts';

/** Each piece of news makes the agent send a report. */
const DETAIL_MS = 500;

const send = (news: UpgradeNews): Promise<unknown> =>
  new Promise((resolve) => (process.connected ? process.send?.(news, resolve) : resolve(null)));

async function ask(news: UpgradeNews): Promise<Answer> {
  const [[answer]] = await Promise.all([once(process, 'message'), send(news)]);
  return answer as Answer;
}

let told = { doing: '', at: 0 };
function progress(news: Progress): void {
  if (news.doing === told.doing && performance.now() - told.at < DETAIL_MS) return;
  told = { doing: news.doing, at: performance.now() };
  void send(news);
}

async function carryOut(job: UpgradeJob): Promise<void> {
  const last = await Promise.race([
    upgrade(job, {
      progress,
      folder: async (folder) => (await ask({ folder })).path,
      prepared: async (prepared) => void (await ask({ prepared })),
    }).then(
      (done) => ({ done }),
      (error: unknown) => ({ error: toReport(error) }),
    ),
    once(process, 'disconnect').then(() => null),
  ]);
  if (last !== null) await send(last);
  else await endUpgradeProcesses(job.name);
  process.exit();
}

giveUpRoot();
process.umask(0o077);
// A full disk must not hide the error that says so.
process.stdout.on('error', () => {});
process.once('message', (job: UpgradeJob) => void carryOut(job));
