/** Prints what a dry run has read and derived, and what the servers would have to do. */
import type { Preview } from '../../control/change/preview.ts';
import { renderTable } from './table.ts';

/** @param restarts false with `--no-restart` */
export function renderPreview({ values, derived, members }: Preview, restarts: boolean): string {
  const hasGroups = new Set([...derived, ...members].map(({ group }) => group)).size > 1;
  const names = (all: { group: string; member: string }[]): string =>
    all.map(({ group, member }) => (hasGroups ? `${group}/${member}` : member)).join(', ');
  const alike = Map.groupBy(derived, (one) => JSON.stringify([one.name, one.value, one.reason]));
  const titles = {
    reload: 'Would reload',
    restart: restarts ? 'Would restart' : 'Would wait for `pgorbit restart`',
  };
  return [
    renderTable(values, ({ key, value }) => ({ key, value })),
    renderTable([...alike.values()], (all) => {
      const { name, value, reason } = all[0]!;
      return { derived: name, value, members: names(all), reason };
    }),
    Object.entries(titles)
      .map(([wanted, title]) => [title, names(members.filter(({ needs }) => needs === wanted))])
      .map(([title, list]) => (list === '' ? '' : `${title}: ${list}.\n`))
      .join(''),
  ]
    .map((part) => part && `\n${part}`)
    .join('');
}
