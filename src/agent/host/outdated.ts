/**
 * The loggers, archivers and routers that a new agent finds on its host may belong to another build
 * of pgorbit. Archivers and routers are replaced by their runners at once. A logger is replaced only
 * when commits do not need it.
 */
import { obstacleToRestart } from '../../decide/group/spare.ts';
import type { LoggerRunner } from '../../members/logger/runner.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { Services } from './services.ts';

/**
 * Lets the next logger restart if that is safe now. Call it until nothing is left to wait for.
 * @param status the newest status of the cluster; null if there is none
 * @returns what the replacement of the processes waits for
 */
export function replaceOutdated(
  loggers: readonly LoggerRunner[],
  services: Services,
  status: StatusDocument | null,
): string[] {
  const waitsFor = Object.values(services).flatMap((service) => service.outdated());
  const logger = loggers.find((one) => one.replacement !== 'done');
  if (logger === undefined) return waitsFor;
  const { group, member } = logger.member.place;
  if (logger.replacement !== 'due') return [...waitsFor, `the logger ${member}`];
  if (status?.paused !== undefined)
    return [...waitsFor, `the end of the pause, so that the logger ${member} can restart`];
  const found = status?.groups.find(({ name }) => name === group);
  const obstacle = found ? obstacleToRestart(found, member) : `the status of ${group}`;
  if (obstacle === null) logger.replace();
  return [...waitsFor, `${obstacle ?? 'a moment'}, so that the logger ${member} can restart`];
}
