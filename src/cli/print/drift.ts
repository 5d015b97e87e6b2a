/** The part of `pgorbit status` about declared roles and databases. */
import { formatMs } from '../../common/units.ts';
import { describeDrift, type Drift } from '../../control/observe/declared.ts';

const MOST_LINES = 20;
/** A comparison that has found nothing is mentioned when it is this old. */
const OLD_MS = 60_000;

/** @param ageMs of the comparison, if it is known */
export function renderDrift(drift: readonly Drift[], ageMs: number | undefined): string {
  if (drift.length === 0)
    return ageMs === undefined || ageMs < OLD_MS
      ? ''
      : `\nRoles and databases were as declared ${formatMs(ageMs)} ago; \`pgorbit up --dry-run\` compares them now.\n`;
  // What is missing must not be among the lines that are left out.
  const rank = ({ message }: Drift): number => (message.endsWith(' is missing') ? 0 : 1);
  const lines = drift
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, MOST_LINES)
    .map(describeDrift);
  if (drift.length > MOST_LINES)
    lines.push(`and ${drift.length - MOST_LINES} more; \`pgorbit status --json\` lists all`);
  const age = ageMs === undefined ? '' : `, as compared ${formatMs(ageMs)} ago`;
  return `\nRoles and databases${age}:\n${lines.map((line) => `  ${line}\n`).join('')}`;
}
