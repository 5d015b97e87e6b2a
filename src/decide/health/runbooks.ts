/** Chooses the runbooks for a status. Pure. */
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import type { Reason } from '../../model/health.ts';
import type { MemberProblem } from '../../model/report.ts';
import { runbooksOf } from '../../model/runbooks.ts';
import { clusterReasons, groupReasons } from './compat.ts';

/** The lower, the more it matters. */
const RANK = { down: 0, primary: 1, degraded: 2, notice: 3 } as const;

interface Ranked {
  code: string;
  rank: number;
}

const rankOf = ({ code, severity }: Reason): Ranked => ({ code, rank: RANK[severity] });

/** A server that refuses every login, or hangs, does not have too many connections. */
const isOwnTopic = ({ code, stops }: MemberProblem): boolean =>
  code !== 'clients-refused' || stops === undefined;

function problemsOf({ state, primary, members }: GroupStatus): Ranked[] {
  return members.flatMap(({ name, problems }) =>
    problems.filter(isOwnTopic).map(({ code, level, stops }) => {
      if (level === 'info') return { code, rank: RANK.notice };
      // A full disk is the likely cause of an outage, and other problems may be its effects.
      const isCause = code === 'disk-full' || stops !== undefined;
      if (state === 'down' && isCause) return { code, rank: RANK.down };
      return { code, rank: name === primary ? RANK.primary : RANK.degraded };
    }),
  );
}

/** The one that matters most comes first. Among equals, a cause comes before its consequences. */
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
  const cause = found.find(({ code }) => ['declared-lost', 'certificate-invalid'].includes(code));
  if (cause !== undefined) return runbooksOf([cause.code]);
  // After `pgorbit down` no agent runs, and nothing is lost. Otherwise the rest are consequences.
  if (found.some(({ code }) => code === 'no-leader'))
    return agents.some(({ pid }) => pid !== null) ? runbooksOf(['no-leader']) : [];
  const links = Object.values(RANK).flatMap((rank) =>
    runbooksOf(found.flatMap((one) => (one.rank === rank ? one.code : []))),
  );
  return [...new Set(links)];
}
