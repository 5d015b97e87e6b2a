/** Finds the extensions of a primary that do not do their work: held workers, and jobs of pg_cron. */
import { inSession, type Sql } from '../../engine/sql.ts';
import type { GroupSpec } from '../../model/spec.ts';
import type { Finding } from './problems.ts';

const EVERY_MS = 5_000;
const MOST_NAMED = 5;

/** The owner of a database without the extension could have views of these names. */
const HAS_CRON = `
  select from pg_extension e, pg_namespace n join pg_roles r on r.oid = nspowner
  where extname = 'pg_cron' and nspname = 'cron' and rolsuper and to_regclass('cron.job_run_details') is not null`;

/** A run that has got a session has a process ID. Only the latest runs are read, by the primary key. */
const STUCK_JOBS = `
  with last as (
    select distinct on (jobid) jobid, status, job_pid, return_message from (
      select * from cron.job_run_details order by runid desc limit 1000) recent
    where status in ('succeeded', 'failed') order by jobid, runid desc)
  select jobid::text as id from cron.job left join last using (jobid)
  where active and (
    status = 'failed' and job_pid is null and return_message is distinct from 'server restarted'
    or username not in (select rolname from pg_roles where rolcanlogin)
    or database not in (select datname from pg_database where datallowconn)
    or not current_setting('cron.use_background_workers')::bool
      and nodename in ('localhost', '127.0.0.1') and nodeport <> current_setting('port')::int)
  order by jobid`;

export class ExtensionWatch {
  readonly #connect: (database: string) => Sql;
  #nextAt = -Infinity;
  #stuck: string[] = [];

  constructor(connect: (database: string) => Sql) {
    this.#connect = connect;
  }

  /**
   * Returns what is known, and reads the jobs again in the background when that is due.
   * @param cronDatabase null unless pg_cron is loaded
   */
  look({ heldWorkers }: GroupSpec, cronDatabase: string | null, now: number): Finding[] {
    if (heldWorkers !== undefined) return [held(heldWorkers.libraries)];
    if (cronDatabase === null) return [];
    if (now >= this.#nextAt) {
      this.#nextAt = Infinity;
      void this.#read(cronDatabase).finally(() => (this.#nextAt = now + EVERY_MS));
    }
    return this.#stuck.length === 0 ? [] : [stuck(this.#stuck)];
  }

  /** A server that does not answer has its own problem, and the last result stays. */
  async #read(database: string): Promise<void> {
    await inSession(this.#connect(database), async (sql) => {
      const hasCron = (await sql.query(HAS_CRON)).length > 0;
      this.#stuck = hasCron
        ? (await sql.query<{ id: string }>(STUCK_JOBS)).map(({ id }) => id)
        : [];
    }).catch(() => undefined);
  }
}

const held = (libraries: readonly string[]): Finding => ({
  code: 'workers-held',
  level: 'info',
  message: `the background workers of ${libraries.join(', ') || 'all extensions'} are held`,
  hint: 'make sure that their jobs and subscriptions may run here, then `pgorbit resume --workers`',
});

const stuck = (ids: readonly string[]): Finding => ({
  code: 'cron-jobs-failing',
  level: 'info',
  message: `pg_cron can't log in to the primary for ${ids.length === 1 ? 'job' : 'jobs'} ${ids.slice(0, MOST_NAMED).join(', ')}${ids.length > MOST_NAMED ? ' and more' : ''}`,
  hint: 'cron.job_run_details says why; with `pgorbit set cron.use_background_workers=on`, a job needs only a role with LOGIN, and a free one of max_worker_processes',
});
