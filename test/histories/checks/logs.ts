/**
 * Checks rows to which each writer appends its id. The last version of a row thus tells the order
 * of its writers, and any other version tells between which two commits it was read.
 */
import { findingIf, nameOf, type Finding, type History, type Span } from '../history.ts';
import { checkEffects } from './general.ts';
import { checkOrder, commitOf, snapshotOf, type Order } from './order.ts';

export type LogRow = [key: number, log: number[]];

export interface LogFacts {
  /** The keys of the rows that it writes. */
  appends?: number[];
  snapshots?: (Span & { rows: LogRow[] })[];
  /** The sum of all balances, which transfers keep at 0. */
  sum?: number;
  notifies?: boolean;
  /** The writer whose notification has arrived, and when. */
  heard?: { id: number; at: number };
}

export function checkLogs(history: History<LogFacts>, last: readonly LogRow[]): Finding[] {
  const logs = new Map(last);
  const commits = new Map(history.map((operation) => [operation.id, commitOf(operation)]));
  const findings: Finding[] = [];
  const order: Order = [];
  const inSequence = (ids: number[]): void => {
    const moments = ids.flatMap((id) => commits.get(id) ?? []);
    for (const [i, later] of moments.slice(1).entries()) order.push([moments[i]!, later]);
  };
  for (const [key, log] of last) {
    const writers = new Set(
      history.filter((one) => one.appends?.includes(key)).map(({ id }) => id),
    );
    const odd = log.find((id) => !writers.delete(id));
    findings.push(...findingIf(odd !== undefined, 'surplus write', `row ${key} has ${odd}`));
    inSequence([...new Set(log)]);
  }
  for (const operation of history) {
    const { id, appends = [], snapshots = [], sum = 0, heard } = operation;
    const shown = appends.map((key) => logs.get(key)?.includes(id) ?? false);
    findings.push(
      ...checkEffects(operation, shown),
      ...findingIf(sum !== 0, 'wrong sum', `${nameOf(operation)} has read ${sum}`),
    );
    const announced = heard && commits.get(heard.id);
    if (announced) announced.end = Math.min(announced.end, heard.at);
    for (const snapshot of snapshots) {
      const moment = snapshotOf(operation, snapshot);
      for (const [key, read] of snapshot.rows) {
        const log = logs.get(key) ?? [];
        const odd = read.find((writer, i) => writer !== log[i]);
        if (odd !== undefined) {
          const message = `${nameOf(operation)} has read ${odd} in row ${key}, which did not last`;
          findings.push({ check: 'vanished version', message });
          continue;
        }
        const [seen, next] = [log[read.length - 1], log[read.length]].map((writer) =>
          commits.get(writer ?? NaN),
        );
        if (seen) order.push([seen, moment]);
        if (next) order.push([moment, next]);
      }
    }
  }
  // PostgreSQL delivers notifications in the order of their commits.
  inSequence([...new Set(history.flatMap(({ heard }) => heard?.id ?? []))]);
  return [...findings, ...checkOrder(order)];
}

/** @param isComplete whether the listener was connected all the time */
export function checkNotifications(
  history: History<LogFacts>,
  last: readonly LogRow[],
  isComplete: boolean,
): Finding[] {
  const written = new Set(last.flatMap(([, log]) => log));
  return history.flatMap((operation) => {
    const due = operation.notifies && written.has(operation.id) ? 1 : 0;
    const { length } = history.filter(({ heard }) => heard?.id === operation.id);
    const message = `${nameOf(operation)} was announced ${length} times`;
    return [
      ...findingIf(length > due, 'surplus notification', message),
      ...findingIf(length < due && isComplete, 'lost notification', message),
    ];
  });
}
