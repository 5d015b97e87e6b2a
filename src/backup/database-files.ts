/** Tells to which database a file of a data directory belongs. Pure. */

const IN_DATABASE = /^(?:base|pg_tblspc\/\d+\/PG_\w+)\/(\d+)\/[^/]+$/;

/** @param databases their OIDs */
export const isFileOf = (databases: readonly number[] | undefined, path: string): boolean =>
  databases?.includes(Number(IN_DATABASE.exec(path)?.[1])) === true;
