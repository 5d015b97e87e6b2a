/** Says whether a group survives the loss of a zone, for `up` and `status`. */
import { RISK_TEXTS, type ZoneOutlook } from '../../model/zones.ts';
import type { Style } from './style.ts';

/** @param title begins the first line */
export function zoneLines(title: string, outlook: ZoneOutlook | undefined, style: Style): string[] {
  if (outlook === undefined) return [];
  const { survives, zones, advice } = outlook;
  const all = zones.map(({ name, hosts }) => `${name} (${hosts.join(', ')})`).join(', ');
  if (survives) return [`  ${title}: keeps its commits and its writes if any one is lost: ${all}`];
  if (zones.some(({ risks }) => risks.includes('no-primary')))
    return [`  ${title}: what the loss of one would do is not known without a primary: ${all}`];
  return [
    `  ${title}: ${style.yellow('at risk if one is lost')}: ${all}`,
    ...zones
      .filter(({ risks }) => risks.length > 0)
      .map(
        ({ name, keepsCommits, risks }) =>
          `  ${style.yellow('!')} the loss of zone ${name} ${keepsCommits ? 'would lose no commit, but could stop writes' : 'could lose acknowledged commits'}: ${risks.map((risk) => RISK_TEXTS[risk]).join('; ')}`,
      ),
    ...advice.map((one) => `    ${one}`),
  ];
}
