/** The environment variables of PostgreSQL's programs. */
import { oomScoreOf } from './priority.ts';

/**
 * Excludes variables of the user that would change the behaviour, such as PG*, the locale, and
 * LD_PRELOAD. The embedded programs find their libraries by $ORIGIN and do not need
 * LD_LIBRARY_PATH. The server resets the OOM score of its backends (see "Linux Memory Overcommit"
 * in the manual), so that the kernel kills one of them rather than the postmaster.
 */
export function cleanEnvironment(): Record<string, string> {
  return {
    PATH: process.env['PATH'] ?? '/usr/local/bin:/usr/bin:/bin',
    LC_ALL: 'C',
    ...(process.env['TZ'] === undefined ? {} : { TZ: process.env['TZ'] }),
    PG_OOM_ADJUST_FILE: '/proc/self/oom_score_adj',
    PG_OOM_ADJUST_VALUE: String(Math.max(0, oomScoreOf(process.pid))),
  };
}
