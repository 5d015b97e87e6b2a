/** Checks a queue whose workers take the first jobs that nobody has locked. */
import {
  AFTER_KILL,
  findingIf,
  nameOf,
  type Finding,
  type History,
  type Operation,
} from '../history.ts';
import { checkEffects } from './general.ts';

export interface QueueFacts {
  adds?: number[];
  /** How many jobs a worker has asked for. */
  limit?: number;
  /** The jobs that it got, and when. This is missing if there was no answer. */
  got?: { jobs: number[]; at: number };
  /** It deletes its jobs, instead of marking them with its id. */
  deletes?: boolean;
}

/** After a kill, a prepared transaction may keep its locks until an agent finishes it. */
const lockedUntil = ({ outcome, error, end }: Operation): number =>
  outcome === 'failed' && !AFTER_KILL.includes(error?.code ?? '') ? end : Infinity;

/** @param last the jobs that remain, each with the worker that has marked it */
export function checkQueue(
  history: History<QueueFacts>,
  last: readonly [job: number, worker: number | null][],
): Finding[] {
  const marks = new Map(last);
  const workers = history.filter(({ limit }) => limit !== undefined);
  const unanswered = workers.filter(({ got }) => got === undefined);
  const takersOf = (job: number) => workers.filter(({ got }) => got?.jobs.includes(job));
  const mayBeDeleted = (job: number): boolean =>
    [...takersOf(job), ...unanswered].some((one) => one.deletes && one.outcome !== 'failed');
  const findings: Finding[] = [];
  for (const producer of history) {
    const { adds = [] } = producer;
    const certain = adds.filter((job) => marks.has(job) || !mayBeDeleted(job));
    const shown = certain.map((job) => marks.has(job));
    findings.push(...checkEffects(producer, shown));
    for (const job of adds) {
      const takers = takersOf(job);
      const mark = marks.get(job);
      const marker = workers.find(({ id, outcome }) => id === mark && outcome === 'failed');
      findings.push(...(marker ? checkEffects(marker, [true]) : []));
      for (const worker of workers) {
        const { got, limit = 0, start } = worker;
        if (got === undefined) continue;
        const message = `${nameOf(worker)} got [${got.jobs}] of ${limit}, and job ${job}`;
        if (got.jobs.includes(job)) {
          const exists = producer.outcome !== 'failed' && producer.commit < got.at;
          // The other worker has surely held the job from its answer until it asked to end.
          const isHeld = (other: (typeof takers)[number]): boolean =>
            other.got!.at < got.at &&
            (other.outcome === 'committed' || (other.error === undefined && got.at < other.commit));
          findings.push(
            ...findingIf(!exists, 'uncommitted job', `${message} did not exist`),
            ...findingIf(takers.some(isHeld), 'job taken twice', `${message} was taken`),
          );
        } else if (got.jobs.length < limit || job < Math.max(...got.jobs)) {
          const isFree =
            producer.outcome === 'committed' &&
            producer.end < start &&
            ![...takers, ...unanswered].some(
              (one) => one.start < got.at && start < lockedUntil(one),
            );
          findings.push(...findingIf(isFree, 'free job skipped', `${message} was free`));
        }
      }
    }
  }
  for (const worker of workers) {
    const { got: { jobs } = { jobs: [] }, limit = 0, deletes, id, outcome } = worker;
    findings.push(...findingIf(jobs.length > limit, 'too many jobs', nameOf(worker)));
    // Another worker may have deleted the jobs of one that has not committed.
    if (deletes && outcome !== 'committed') continue;
    const shown = jobs.map((job) => (deletes ? !marks.has(job) : marks.get(job) === id));
    if (outcome !== 'failed') findings.push(...checkEffects(worker, shown));
  }
  return findings;
}
