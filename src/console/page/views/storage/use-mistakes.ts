import { useEffect, useState } from 'preact/hooks';
import type { MistakeSearch } from '../../../api/mistakes.ts';
import { get } from '../../connection.ts';
import { reportOf } from '../actions/standing.ts';

const FOLLOW_MS = 500;

type Known = Omit<MistakeSearch, 'search'>;

export interface Wanted {
  days: number;
  /** With it, a change of a single row of this table is listed too. */
  table: string | undefined;
}

export interface Searching extends Known, Wanted {
  again: (wanted: Wanted) => void;
}

const BEGUN: Known = { state: 'running', detail: null, warnings: [], error: null, found: null };

/**
 * Searches once, and then only on request. The last result stays meanwhile. A hidden tab does not
 * follow its search, and begins anew if the server has stopped it.
 * @param group null searches nothing
 */
export function useMistakes(group: string | null): Searching {
  const [wanted, setWanted] = useState<Wanted>({ days: 1, table: undefined });
  const [known, setKnown] = useState(BEGUN);
  useEffect(() => {
    if (group === null) return undefined;
    const stop = new AbortController();
    const { signal } = stop;
    let timer: number | undefined;
    let search: string | undefined;
    const learn = (news: Known): void =>
      setKnown(({ found }) => ({ ...news, found: news.found ?? found }));
    const ask = async (): Promise<void> => {
      if (document.hidden)
        return document.addEventListener('visibilitychange', ask, { once: true, signal });
      try {
        const news = await get<MistakeSearch>(
          '/api/mistakes',
          { group, ...wanted, search },
          signal,
        );
        if (signal.aborted) return;
        const isStopped = news.state === 'stopped';
        search = isStopped ? undefined : news.search;
        learn(isStopped ? BEGUN : news);
        if (isStopped || news.state === 'running') timer = window.setTimeout(ask, FOLLOW_MS);
      } catch (error) {
        if (!signal.aborted) learn({ ...BEGUN, state: 'failed', error: reportOf(error) });
      }
    };
    learn(BEGUN);
    void ask();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [group, wanted]);
  const again = (next: Wanted): void => {
    if (next.table !== wanted.table) setKnown(BEGUN);
    setWanted(next);
  };
  return { ...known, ...wanted, again };
}
