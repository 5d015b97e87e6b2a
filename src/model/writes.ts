/**
 * Whether clients can write on a primary that runs. The status, the health checks of members and
 * routers, and through the status the console and the alerts, all ask here. Pure.
 */
import { leavesClientsWaiting } from './compat.ts';
import type { MemberProblem } from './report.ts';

type Problems = readonly MemberProblem[];

/** The problem that keeps new clients from writing. A wait for a connection or a quorum is none. */
export const writeObstacle = (problems: Problems): MemberProblem | undefined =>
  problems.find(({ stops }) => stops !== undefined);

export const refusesLogins = (problems: Problems): boolean =>
  problems.some(({ stops }) => stops === 'logins');

/** Whether new clients can at least read. */
export const admitsClients = (problems: Problems): boolean =>
  !refusesLogins(problems) && !leavesClientsWaiting(problems);
