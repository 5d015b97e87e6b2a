import { useEffect, useState } from 'preact/hooks';

/** Follows a value when it has not changed for `ms`, as for a query that changes with each key. */
export function useSettled<T extends string | number>(value: T, ms: number): T {
  const [settled, settle] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => settle(value), ms);
    return () => clearTimeout(timer);
  }, [value, ms]);
  return settled;
}
