/** The members that a read-only URI names. Pure. */

/** Leaves out those with `reads: false`. The primary remains if no replica does. */
export function readersAmong<M extends { role: string; reads?: boolean }>(
  members: readonly M[],
): M[] {
  const readers = members.filter(({ reads }) => reads !== false);
  if (readers.some(({ role }) => role === 'replica')) return readers;
  return members.filter(({ role }) => role === 'primary');
}
