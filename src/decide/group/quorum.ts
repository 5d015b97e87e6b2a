/**
 * Quorum arithmetic: how many members must acknowledge a commit, and how many must promise a term.
 */

/**
 * The number of acknowledgements that a commit needs. Together with the primary's own flush they
 * are a majority of the voters.
 */
export const acknowledgementsOf = (voters: number): number => Math.floor(voters / 2);

/**
 * Stands for the term in the name of a member whose acknowledgements do not count. No real term has
 * this number.
 */
export const NO_TERM = 0;

/** Whether acknowledgements under this application_name count for commits. */
export const countsForCommits = (name: string): boolean => !name.endsWith(`@${NO_TERM}`);

/**
 * The value of synchronous_standby_names, see "Replication" in the chapter "Server Configuration"
 * of PostgreSQL's manual. The names contain the term, so that an acknowledgement from an older term
 * never counts. Empty if commits do not wait for other members.
 */
export function synchronousNames(voters: readonly string[], primary: string, term: number): string {
  const others = voters.filter((name) => name !== primary).sort();
  // On shared storage the new primary may be a member that does not vote yet.
  const needed = acknowledgementsOf(voters.length === 0 ? 0 : others.length + 1);
  return needed === 0
    ? ''
    : `ANY ${needed} (${others.map((name) => `"${name}@${term}"`).join(', ')})`;
}

/** The other voters in a result of synchronousNames(), and how many of them a commit needs. */
export function parseSynchronousNames(value: string): { needed: number; voters: string[] } {
  return {
    needed: Number(/^ANY (\d+)/.exec(value)?.[1] ?? 0),
    voters: [...value.matchAll(/"([^"@]+)@\d+"/g)].map(([, name]) => name!),
  };
}

/** Whether `names` include V - k of the V voters, where a commit needs k acknowledgements. */
export const isMajority = (voters: readonly string[], names: readonly string[]): boolean =>
  names.filter((name) => voters.includes(name)).length >=
  voters.length - acknowledgementsOf(voters.length);

/**
 * Whether these promises are enough for an election. Let there be V voters, and let a commit need k
 * acknowledgements. Then an acknowledged commit is on the primary of its term and on k other
 * voters.
 *
 * There are two sufficient conditions. Either V - k voters have promised. At least one of them has
 * every acknowledged commit, and the k others can't commit, because that takes k + 1. Or every
 * member that may have accepted writes has promised. No commit can exist that none of them has.
 */
export function mayElect(
  voters: readonly string[],
  writers: readonly string[],
  promised: readonly string[],
): boolean {
  return (
    isMajority(voters, promised) ||
    (writers.length > 0 && writers.every((name) => promised.includes(name)))
  );
}
