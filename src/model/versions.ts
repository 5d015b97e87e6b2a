/** The major versions of PostgreSQL that pgorbit supports. */
export const OLDEST = 15;
export const NEWEST = 19;

/** A newer version is used only if the manifest asks for it. */
export const NEWEST_BY_DEFAULT = 18;

/** For messages: "PostgreSQL 15 to 19". */
export const SUPPORTED = `${OLDEST} to ${NEWEST}`;

/** The first version with incremental backups. */
export const INCREMENTAL_SINCE = 17;

/** The first version whose pg_upgrade carries over the statistics of columns. */
export const KEEPS_STATISTICS = 18;
