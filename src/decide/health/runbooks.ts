/** Chooses the runbooks for a status. Pure. */
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import type { Reason } from '../../model/health.ts';
import type { MemberProblem } from '../../model/report.ts';
import { runbooksOf } from '../../model/runbooks.ts';
import { clusterReasons, groupReasons } from './compat.ts';

/** The runbooks of a lower rank come first. */
const RANK = { down: 0, primary: 1, degraded: 2, notice: 3 } as const;

interface Ranked {
  code: Reason['code'] | MemberProblem['code'];
  rank: number;
}

const rankOf = ({ code, severity }: Reason): Ranked => ({ code, rank: RANK[severity] });

/**
 * The runbook of `clients-refused` is about too many connections. It does not apply if the problem
 * stops all logins or writes, because the server then hangs or refuses clients for another cause.
 */
const runbookApplies = ({ code, stops }: MemberProblem): boolean =>
  code !== 'clients-refused' || stops === undefined;

function problemsOf({ state, primary, members }: GroupStatus): Ranked[] {
  return members.flatMap(({ name, problems }) =>
    problems.filter(runbookApplies).map(({ code, level, stops }) => {
      if (level === 'info') return { code, rank: RANK.notice };
      // A full disk is the likely cause of an outage, and other problems may be its effects.
      const isCause = code === 'disk-full' || stops !== undefined;
      if (state === 'down' && isCause) return { code, rank: RANK.down };
      return { code, rank: name === primary ? RANK.primary : RANK.degraded };
    }),
  );
}

/** The runbook that matters most comes first. Among equals, a cause comes before its consequences. */
export function runbooksFor(status: StatusDocument): string[] {
  const { groups, agents } = status;
  const hasPrimary = (host: unknown): boolean =>
    groups.some(({ primary, members }) =>
      members.some((one) => one.name === primary && one.host === host),
    );
  // A link to a primary's host is the cause of what fails at its other end.
  const ofCluster = (one: Reason): Ranked =>
    one.code === 'link-cut' && [one.subject, one.parameters['other']].some(hasPrimary)
      ? { code: one.code, rank: RANK.degraded }
      : rankOf(one);
  const found = [
    ...clusterReasons(status).map(ofCluster),
    ...groups.flatMap((group) => [...groupReasons(group).map(rankOf), ...problemsOf(group)]),
  ];
  const cause = found.find(
    ({ code }) => code === 'declared-lost' || code === 'certificate-invalid',
  );
  if (cause !== undefined) return runbooksOf([cause.code]);
  // After `pgorbit down` no agent runs, and nothing is lost. Otherwise the rest are consequences.
  if (found.some(({ code }) => code === 'no-leader'))
    return agents.some(({ pid }) => pid !== null) ? runbooksOf(['no-leader']) : [];
  const links = Object.values(RANK).flatMap((rank) =>
    runbooksOf(found.flatMap((one) => (one.rank === rank ? one.code : []))),
  );
  return [...new Set(links)];
}
