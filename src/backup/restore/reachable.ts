/**
 * Proves without a replay that the WAL reaches a time. By the end of a replay, a delta restore has
 * given up the present data, and it is too late to choose another repository.
 */
import { basename } from 'node:path';
import { PgorbitError } from '../../system/errors.ts';
import { awaitComplete, readComplete } from '../archive/complete.ts';
import { lastTransactionTime, withExactEnd } from '../archive/end.ts';
import { segmentsOf } from '../chain.ts';
import type { SystemFolder } from '../repository.ts';
import { chainOf, type Verdict } from '../verify.ts';
import { certainEnd, describeTarget, momentOf, type Target } from './target.ts';

/**
 * @param verdict of checkRestorable(), which has judged other kinds of targets
 * @throws `target-unreachable`, `backup-damaged`
 */
export async function checkReachable(
  system: SystemFolder,
  { info, chain, problems }: Verdict,
  target: Target,
  signal: AbortSignal,
): Promise<void> {
  if (target.kind !== 'time' || chain === null) return;
  const damaged = new Set(problems.map(({ path }) => basename(path)));
  const first = segmentsOf(chain).find(
    ({ name }) => damaged.has(name) && !chain.missing.includes(name),
  );
  const sound = first && first.start <= chain.end ? { ...chain, end: first.start - 1n } : chain;
  // Recovery stops at the first transaction that ends after the time.
  if (((await lastTransactionTime(system, info, sound, new Map())) ?? 0) > target.ms) return;
  const [problem] = problems;
  if (problem !== undefined)
    throw new PgorbitError(
      'backup-damaged',
      `${describeTarget(target)} may lie beyond the sound WAL: ${problem.message}`,
      { hint: 'restore to a moment before it, or from another copy of the repository' },
    );
  const hasAllCommits = async (): Promise<boolean> => {
    // The WAL is read afterwards, so it has at least what this file promises.
    const complete = await readComplete(system);
    const now = await withExactEnd(system, info, await chainOf(system, info, momentOf(target)));
    const certain = certainEnd(now, complete);
    return certain !== null && certain.at >= target.ms && certain.lsn <= now.end;
  };
  if (await hasAllCommits()) return;
  if (chain.closedAt !== undefined)
    throw new PgorbitError(
      'target-unreachable',
      `${describeTarget(target)} lies beyond the archived WAL of timeline ${chain.history.timeline}, which a restore has abandoned`,
      { hint: 'restore to an earlier target, or from another repository' },
    );
  if ((await awaitComplete(system, target.ms, signal)) && (await hasAllCommits())) return;
  throw new PgorbitError(
    'target-unreachable',
    `${describeTarget(target)} lies beyond the archived WAL`,
    {
      hint: 'if that is recent, try again when `pgorbit status` shows that the archive has caught up; otherwise restore to an earlier target, or to latest',
    },
  );
}
