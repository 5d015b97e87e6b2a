/** Loads a range of measurements, and keeps it up to date. */
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { POINT_MS } from '../../../model/history.ts';
import type { ErrorReport } from '../../../system/errors.ts';
import type { History } from '../../api/history.ts';
import { ApiError, get } from '../connection.ts';
import { isOld, live, now } from '../state.ts';
import { extended, secondOf, timelineOf, type Second, type Timeline } from './timeline.ts';

/** About as many steps as a plot has room for. */
const STEPS = 360;
/** The seconds that are kept until the agents have stored them. */
const SECONDS = 90;
const RETRY_MS = 3_000;

export interface Loaded {
  /** Null until the first answer. */
  timeline: Timeline | null;
  /** The present time by the cluster's clock, which may differ from the browser's. */
  to: number;
  error: ErrorReport | null;
}

export function useTimeline(group: string, member: string | undefined, spanMs: number): Loaded {
  const [history, setHistory] = useState<History | null>(null);
  const [error, setError] = useState<ErrorReport | null>(null);
  const [seconds, setSeconds] = useState<Second[]>([]);
  const ahead = useRef(0);

  useEffect(() => {
    const left = new AbortController();
    const stepMs = Math.max(POINT_MS, spanMs / STEPS);
    let known: History | null = null;
    let timer: number | undefined;
    const load = async (): Promise<void> => {
      // The last steps were incomplete. After a long pause, all are loaded again.
      const isRecent = known !== null && Math.abs(Date.now() + ahead.current - known.now) < spanMs;
      const before = isRecent ? known : null;
      const range = before === null ? { spanMs } : { from: before.now - 3 * POINT_MS };
      try {
        const query = { group, member, stepMs, ...range };
        const answer = await get<History>('/api/history', query, left.signal);
        if (before === null || Math.abs(answer.now - Date.now() - ahead.current) > POINT_MS)
          ahead.current =
            Math.abs(answer.now - Date.now()) > POINT_MS / 2 ? answer.now - Date.now() : 0;
        known = before === null ? answer : extended(before, answer, answer.now - spanMs);
        setHistory(known);
        setError(null);
      } catch (failure) {
        if (left.signal.aborted || !(failure instanceof ApiError)) return;
        known = null;
        // The frame says that the console is away, or that the session has ended.
        if (failure.status === 401) return;
        if (failure.status !== 0) setError(failure.report);
      }
      if (!left.signal.aborted)
        timer = window.setTimeout(load, known === null ? RETRY_MS : POINT_MS);
    };
    void load();
    return () => {
      left.abort();
      clearTimeout(timer);
    };
  }, [group, member, spanMs]);

  const tick = now.value;
  useEffect(() => {
    const present = live.peek();
    if (present === null || isOld.peek()) return;
    const second = secondOf(present, group, tick + ahead.current);
    setSeconds((before) => [...before.slice(1 - SECONDS), second]);
  }, [tick, group]);

  const timeline = useMemo(() => history && timelineOf(history, seconds), [history, seconds]);
  return { timeline, to: tick + ahead.current, error };
}
