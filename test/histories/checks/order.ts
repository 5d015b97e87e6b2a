/**
 * On one server, each commit and each snapshot happens at one moment between the request and its
 * answer. This decides whether such moments exist for the order that the results imply.
 */
import { nameOf, type Finding, type Operation, type Span } from '../history.ts';

export interface Moment extends Span {
  name: string;
  isCommit: boolean;
}

export const OUT_OF_ORDER = 'commits seen out of order';

export type Order = [earlier: Moment, later: Moment][];

/** A commit without an answer may happen at any later time. */
export const commitOf = (operation: Operation): Moment => ({
  name: `the commit of ${nameOf(operation)}`,
  isCommit: true,
  start: operation.commit,
  end: operation.outcome === 'committed' ? operation.end : Infinity,
});

export const snapshotOf = (operation: Operation, { start, end }: Span): Moment => ({
  name: `a snapshot of ${nameOf(operation)}`,
  isCommit: false,
  start,
  end,
});

export function checkOrder(order: Order): Finding[] {
  const before = new Map<Moment, Set<Moment>>();
  for (const [earlier, later] of order)
    before.set(later, (before.get(later) ?? new Set()).add(earlier));
  const findings: Finding[] = [];
  const report = (check: string, chain: Moment[]): void => {
    const names = chain.map(({ name, start, end }) => `${name} at ${start}..${end}`);
    const commits = new Set(chain.filter(({ isCommit }) => isCommit));
    const isAboutTwo = commits.size > 1 && chain.some(({ isCommit }) => !isCommit);
    findings.push({
      check: isAboutTwo ? OUT_OF_ORDER : check,
      message: names.join(' must precede '),
    });
  };
  const chains = new Map<Moment, Moment[]>();
  const path: Moment[] = [];
  /** Returns the chain that leads to `moment` from its predecessor with the latest start. */
  const visit = (moment: Moment): Moment[] => {
    const known = chains.get(moment);
    if (known !== undefined) return known;
    let chain = [moment];
    path.unshift(moment);
    for (const earlier of before.get(moment) ?? []) {
      if (path.includes(earlier)) {
        report('torn read', [earlier, ...path.slice(0, path.indexOf(earlier) + 1)]);
        continue;
      }
      const other = visit(earlier);
      if (other[0]!.start > moment.end) report('real-time order', [...other, moment]);
      else if (other[0]!.start > chain[0]!.start) chain = [...other, moment];
    }
    path.shift();
    chains.set(moment, chain);
    return chain;
  };
  for (const moment of before.keys()) visit(moment);
  return findings;
}
