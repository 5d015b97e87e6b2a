/** Finds what a server would do by itself if it were a primary. */
import { AUTO_CONF_FILE } from '../../engine/config.ts';
import { PRELOADED, WORKERS } from '../../engine/extensions.ts';
import type { Sql } from '../../engine/sql.ts';

export interface Workers {
  preloaded: string;
  /** Whether it has enabled subscriptions, and workers for them. */
  isSubscriber: boolean;
  /** What ALTER SYSTEM has made of max_worker_processes. */
  altered: string | null;
}

const FACTS = `
  select current_setting('${PRELOADED}') as preloaded,
    exists (select from pg_subscription where subenabled)
      and current_setting('max_logical_replication_workers') <> '0' as "isSubscriber",
    (select setting from pg_file_settings where name = '${WORKERS}' and sourcefile like '%/${AUTO_CONF_FILE}'
      order by seqno desc limit 1) as altered`;

export const workersOf = async (sql: Pick<Sql, 'query'>): Promise<Workers> =>
  (await sql.query<Workers>(FACTS))[0]!;
