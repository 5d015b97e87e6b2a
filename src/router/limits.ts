/** Finds the manifest's limits for a role and a database. Pure. */
import type { RouterLimit } from '../model/spec.ts';

/** What decides which limits a client or a connection counts against. */
export interface Counted {
  user: string;
  database: string;
  /** The limits of a database neither count a superuser nor hold one back. */
  isSuperuser?: boolean | undefined;
}

export const keyOf = ({ kind, name }: Pick<RouterLimit, 'kind' | 'name'>): string =>
  `${kind} ${name}`;

export const covers = ({ kind, name }: RouterLimit, who: Counted): boolean =>
  kind === 'role' ? name === who.user : name === who.database && who.isSuperuser !== true;

/** The limit of the role comes before that of the database. */
export const limitsFor = (limits: readonly RouterLimit[], who: Counted): RouterLimit[] =>
  limits.filter((one) => covers(one, who)).sort((a, b) => b.kind.localeCompare(a.kind));
