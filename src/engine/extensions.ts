/** The settings by which pgorbit gets along with extensions that have background workers. Pure. */
import type { ClusterSpec, GroupSpec } from '../model/spec.ts';
import { librariesIn } from './builds/needs.ts';

export const PRELOADED = 'shared_preload_libraries';
export const WORKERS = 'max_worker_processes';

/** Libraries whose background workers, if they have any, act on their own server only. */
const HARMLESS: ReadonlySet<string> = new Set([
  'auth_delay',
  'auto_explain',
  'passwordcheck',
  'pg_hint_plan',
  'pg_stat_statements',
  'pgaudit',
  'plpgsql',
  'vector',
]);

/**
 * The libraries that may act by themselves. Any that pgorbit does not know is among them.
 * @param preloaded the value of shared_preload_libraries
 * @param usesCitus whether pgorbit manages Citus, and so points it at the cluster's own nodes
 */
export const activeLibraries = (preloaded = '', usesCitus = false): string[] =>
  librariesIn(preloaded).filter((name) => !HARMLESS.has(name) && !(usesCitus && name === 'citus'));

/** Citus needs its workers, and PostgreSQL can't tell them from others, so those are not loaded. */
export const holdingSetting = ({ usesCitus }: GroupSpec): string =>
  usesCitus ? PRELOADED : WORKERS;

/** What `workers: held` makes of a group. */
export function holdWorkers(group: GroupSpec): Pick<GroupSpec, 'settings' | 'heldWorkers'> {
  const { settings, usesCitus } = group;
  const libraries = activeLibraries(settings[PRELOADED], usesCitus);
  const name = holdingSetting(group);
  const others = librariesIn(settings[PRELOADED] ?? '').filter((one) => !libraries.includes(one));
  return {
    settings: { ...settings, [name]: usesCitus ? others.join(', ') : '0' },
    heldWorkers: { libraries, replaced: settings[name] ?? null },
  };
}

/**
 * Holds the workers of a standby that needs a higher max_worker_processes than 0, because its primary
 * has one. They would start with its promotion.
 */
export function holdOnStandby(preloaded = ''): Record<string, string> {
  const active = activeLibraries(preloaded);
  const others = librariesIn(preloaded).filter((one) => !active.includes(one));
  return { max_logical_replication_workers: '0', [PRELOADED]: others.join(', ') };
}

/** The settings as they would be without `workers: held`. */
export function releasedSettings(group: GroupSpec): GroupSpec['settings'] {
  if (group.heldWorkers === undefined) return group.settings;
  const [name, { replaced }] = [holdingSetting(group), group.heldWorkers];
  const { [name]: _, ...others } = group.settings;
  return replaced === null ? others : { ...others, [name]: replaced };
}

const CRON_IN_WORKERS = 'cron.use_background_workers';

const hasCron = (group: GroupSpec): boolean =>
  librariesIn(releasedSettings(group)[PRELOADED] ?? '').includes('pg_cron');

/**
 * By its own default, pg_cron logs in without a password, at the port that a job was created on. In
 * workers, jobs need no login, and follow the primary. A group that runs them otherwise is not changed.
 */
export function withCronInWorkers(before: ClusterSpec | null, wanted: ClusterSpec): ClusterSpec {
  const groups = Object.values(wanted.groups).map((group): [string, GroupSpec] => {
    const former = before?.groups[group.name];
    const logsIn =
      'cron.host' in group.settings ||
      (former !== undefined && hasCron(former) && !(CRON_IN_WORKERS in former.settings));
    const settings = { [CRON_IN_WORKERS]: 'on', ...group.settings };
    return [group.name, hasCron(group) && !logsIn ? { ...group, settings } : group];
  });
  return { ...wanted, groups: Object.fromEntries(groups) };
}
