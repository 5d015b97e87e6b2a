/** Compares the output of a regression test on a sharded cluster with the expected one. */
import { KNOWN_DIFFERENCES, REFUSALS } from './limits.ts';

export interface Difference {
  statement: string;
  expected: string;
  actual: string;
  /**
   * Whether only details differ on which no application can rely: a plan, the order of rows without
   * ORDER BY, or the position and context of an error.
   */
  isHarmless: boolean;
}

/** psql prints each line of the script before its result. Returns the result after each line. */
function resultsOf(lines: readonly string[], output: string): string[] {
  const results = lines.map(() => '');
  let next = 0;
  for (const line of output.split('\n')) {
    // psql does not print the data of a COPY.
    if (line !== lines[next] && /\bstdin\b|from stdout/i.test(lines[next - 1] ?? '')) {
      let end = lines.indexOf('\\.', next);
      if (/stdin.*stdin/i.test(lines[next - 1]!)) end = lines.indexOf('\\.', end + 1);
      if (end >= 0 && lines[end + 1] === line) next = end + 1;
    }
    if (line === lines[next]) next += 1;
    else if (line !== '') results[Math.max(0, next - 1)] += `${line}\n`;
  }
  return results;
}

const INCIDENTAL =
  /^(?:LINE \d+:| *\^$|CONTEXT: |NOTICE: {2}table .* is now distributed|DETAIL: {2}With its former)/;

export function differencesOf(script: string, expected: string, actual: string): Difference[] {
  const lines = script.split('\n').filter((line) => line !== '');
  const [wanted, got] = [resultsOf(lines, expected), resultsOf(lines, actual)];
  return lines.flatMap((_, i) => {
    if (wanted[i] === got[i]) return [];
    const from = lines.findLastIndex((line, at) => at < i && /;\s*(?:--.*)?$|^\\/.test(line));
    const statement = lines
      .slice(from + 1, i + 1)
      .filter((line) => !line.startsWith('--'))
      .join('\n');
    const essence = (result: string): string => {
      const rows = result.split('\n').filter((row) => !INCIDENTAL.test(row));
      return (/order\s+by/i.test(statement) ? rows : rows.sort()).join('\n');
    };
    const isPlan = wanted[i]!.includes('QUERY PLAN') && got[i]!.includes('QUERY PLAN');
    const isHarmless = isPlan || essence(wanted[i]!) === essence(got[i]!);
    return [{ statement, expected: wanted[i]!, actual: got[i]!, isHarmless }];
  });
}

/** Classifies a test file by its first serious difference, which often causes the later ones. */
export function verdictOf(
  name: string,
  differences: readonly Difference[],
): { kind: 'identical' | 'equivalent' | 'limited' | 'unexplained'; reason: string } {
  const serious = differences.filter(({ isHarmless }) => !isHarmless);
  if (serious.length === 0)
    return { kind: differences.length === 0 ? 'identical' : 'equivalent', reason: '' };
  // ORDER BY leaves the order of ties open. The output does not show which rows are ties, so a file
  // with the right rows in another order does not count as passed.
  const sorted = (result: string): string => result.split('\n').sort().join('\n');
  const first = serious.find(({ expected, actual }) => sorted(expected) !== sorted(actual));
  if (first === undefined) return { kind: 'limited', reason: 'Order of rows' };
  const reason =
    Object.entries(REFUSALS).find(([, error]) => error.test(first.actual))?.[0] ??
    Object.entries(KNOWN_DIFFERENCES).find(([, files]) => files[name]?.test(first.statement))?.[0];
  return reason === undefined
    ? { kind: 'unexplained', reason: first.statement.replaceAll(/\s+/g, ' ').slice(0, 100) }
    : { kind: 'limited', reason };
}
