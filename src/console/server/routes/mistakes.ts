/** The transactions that have destroyed data. They have names and counts, but no query and no row. */
import * as z from 'zod';
import { searchMistakes } from '../../../control/undo/undo.ts';
import { groupAmong } from '../../../decide/cluster/names.ts';
import { LEAST_ROWS } from '../../../model/mistake.ts';
import { SEARCH_DAYS, type MistakeSearch } from '../../api/mistakes.ts';
import { name } from '../../api/requests.ts';
import { controlOf, route } from '../route.ts';
import { isSearched, searchesOf } from '../searches.ts';

const DAY_MS = 86_400_000;

export const mistakes = route({
  method: 'GET',
  path: '/api/mistakes',
  role: 'viewer',
  request: z.object({
    group: name,
    days: z.enum(SEARCH_DAYS.map(String)).transform(Number).optional(),
    table: z.string().trim().min(1).max(200).optional(),
    search: z.string().max(64).optional(),
  }),
  async handle(context, { group, days = 1, table, search }): Promise<MistakeSearch> {
    const control = controlOf(context);
    // Nothing is kept for a group that does not exist.
    if (!isSearched(group))
      groupAmong((await context.cluster.status({ signal: control.signal })).groups, group);
    const searches = searchesOf(group, days, table);
    if (search !== undefined) return searches.follow(search);
    const least = table === undefined ? { rows: LEAST_ROWS } : { rows: 1, table };
    const wanted = { group, since: Date.now() - days * DAY_MS, ...least };
    return searches.ask((own) => searchMistakes({ ...control, ...own }, wanted));
  },
});
