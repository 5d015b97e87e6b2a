/** Tells to which database a file of a data directory belongs. Pure. */

const IN_DATABASE = /^(?:base|pg_tblspc\/\d+\/PG_\w+)\/(\d+)\/[^/]+$/;

/** @param databases their OIDs */
export const isFileOf = (databases: readonly number[] | undefined, path: string): boolean =>
  databases?.includes(Number(IN_DATABASE.exec(path)?.[1])) === true;

/** The files of a backup that a restore neither reads nor writes. */
export interface LeftOut {
  /** The OIDs of the databases whose files are left out. */
  omitted?: readonly number[] | undefined;
  /** The files of relations that a delta restore has already. */
  kept?: ReadonlySet<string> | undefined;
}

export const isLeftOut = ({ omitted, kept }: LeftOut, path: string): boolean =>
  kept?.has(path) === true || isFileOf(omitted, path);
