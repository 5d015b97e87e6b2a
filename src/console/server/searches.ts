/**
 * The searches for mistakes. One can read WAL for minutes, so it outlasts its request, serves all who
 * have asked before it began, and stops when nobody follows it.
 */
import { randomUUID } from 'node:crypto';
import type { Control } from '../../common/control.ts';
import type { Mistake, MistakeList } from '../../model/mistake.ts';
import { toReport } from '../../system/errors.ts';
import type { MistakeSearch } from '../api/mistakes.ts';

const UNFOLLOWED_MS = 30_000;

type Read = (control: Pick<Control, 'signal' | 'progress'>) => Promise<MistakeList>;

interface Queue {
  last: Promise<void>;
}

interface Search {
  told: Omit<MistakeSearch, 'found'>;
  stop: AbortController;
  timer?: NodeJS.Timeout;
}

/** The searches with the same wishes. They run one after the other, as do all that share `queue`. */
export class Searches {
  readonly #followed = new Map<string, Search>();
  #waiting: Search | null = null;
  readonly #queue: Queue;
  #found: MistakeSearch['found'] = null;

  constructor(queue: Queue = { last: Promise.resolve() }) {
    this.#queue = queue;
  }

  get mistakes(): readonly Mistake[] {
    return this.#found?.mistakes ?? [];
  }

  /** A search that has begun may lack what the caller has just done, so the caller gets the next. */
  ask(read: Read): MistakeSearch {
    if (this.#waiting === null) {
      const detail = 'waiting for an earlier search';
      const search: Search = {
        told: { search: randomUUID(), state: 'running', detail, warnings: [], error: null },
        stop: new AbortController(),
      };
      this.#waiting = search;
      this.#followed.set(search.told.search, search);
      this.#queue.last = this.#queue.last.then(() => this.#run(search, read));
    }
    return { ...this.follow(this.#waiting.told.search), detail: null, found: this.#found };
  }

  follow(id: string): MistakeSearch {
    const search = this.#followed.get(id);
    if (search === undefined)
      return { search: id, state: 'stopped', detail: null, warnings: [], error: null, found: null };
    clearTimeout(search.timer);
    search.timer = setTimeout(() => {
      this.#followed.delete(id);
      if (this.#waiting === search) this.#waiting = null;
      search.stop.abort();
    }, UNFOLLOWED_MS).unref();
    return { ...search.told, found: search.told.state === 'running' ? null : this.#found };
  }

  async #run({ told, stop: { signal } }: Search, read: Read): Promise<void> {
    if (signal.aborted) return;
    this.#waiting = null;
    told.detail = null;
    const until = new Date().toISOString();
    const quiet = (): void => undefined;
    const warn = (text: string): void => {
      told.warnings = [...new Set([...told.warnings, text])];
    };
    const detail = (text: string): void => {
      told.detail = text;
    };
    const unused = { step: quiet, done: quiet, note: quiet, report: quiet, background: undefined };
    try {
      const list = await read({ signal, progress: { ...unused, detail, warn } });
      list.warnings.forEach(warn);
      this.#found = { ...list, until };
      told.state = 'done';
    } catch (error) {
      told.error = toReport(error);
      told.state = 'failed';
    }
    told.detail = null;
  }
}

/** By group, and then by days and table, the last used last. */
const all = new Map<string, Map<string, Searches>>();

/** Viewers can name any table, so these searches take turns, and few of their results are kept. */
const ofTables: Queue = { last: Promise.resolve() };
const MOST_KEPT = 16;

export const isSearched = (group: string): boolean => all.has(group);

export function searchesOf(group: string, days: number, table?: string): Searches {
  const ofGroup = all.get(group) ?? new Map<string, Searches>();
  const key = table === undefined ? `${days}` : `${days} ${table}`;
  const searches = ofGroup.get(key) ?? new Searches(table === undefined ? undefined : ofTables);
  ofGroup.delete(key);
  all.set(group, ofGroup.set(key, searches));
  const named = [...ofGroup.keys()].filter((one) => one.includes(' '));
  if (named.length > MOST_KEPT) ofGroup.delete(named[0]!);
  return searches;
}

/** @param group is left out if the cluster has only one */
export const foundMistake = (group: string | undefined, id: string): Mistake | undefined =>
  [...all]
    .flatMap(([name, ofGroup]) => (name === (group ?? name) ? [...ofGroup.values()] : []))
    .flatMap(({ mistakes }) => mistakes)
    .find((one) => one.id === id);
