/**
 * Lets a session use a statement that another one has prepared on a datanode. A connection knows its
 * statements by their Parse messages, so sessions with the same statement get the same buffer.
 */
import type { Analyst } from '../plan/analysis.ts';
import type { Prepared } from './request.ts';

const MOST_STATEMENTS = 1_000;
const MOST_BYTES = 10_000;
/** The meaning of a string constant or of `= NULL` can depend on the time and the settings at Parse. */
const DEPENDS_ON_SESSION = /'|\$\D|(?<!\b(?:is|not) +)\bnull\b/i;

const byAnalyst = new WeakMap<Analyst, Map<string, Buffer>>();
const shared = new WeakSet<Buffer>();

export const isShared = (parse: Buffer): boolean => shared.has(parse);

/**
 * @param statement a result of asDescribed()
 * @param analyst stands for the definitions and the search path
 */
export function share(statement: Prepared, analyst: Analyst): Prepared {
  const { name, text, parse, portableParse, columns = [] } = statement;
  const isPlain = parse.length <= MOST_BYTES && !DEPENDS_ON_SESSION.test(text);
  if (name === '' || portableParse !== undefined || !isPlain) return statement;
  const known = byAnalyst.get(analyst) ?? new Map<string, Buffer>();
  byAnalyst.set(analyst, known);
  const key = parse.toString('latin1') + JSON.stringify(columns);
  if (!known.has(key)) {
    if (known.size >= MOST_STATEMENTS) known.clear();
    known.set(key, parse);
    shared.add(parse);
  }
  return { ...statement, parse: known.get(key)! };
}
