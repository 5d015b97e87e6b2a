import type { ComponentChildren, JSX } from 'preact';
import { ago } from '../format.ts';
import { OLD_MS, oldForMs } from '../state.ts';

/**
 * A value that turns grey and says its age when it is old. The class `old` makes a whole part grey.
 * @param props.ageMs by default, the age of `live`
 */
export function Aged({
  ageMs,
  children,
}: {
  ageMs?: number;
  children: ComponentChildren;
}): JSX.Element {
  const ms = ageMs ?? oldForMs.value;
  if (ms < OLD_MS) return <>{children}</>;
  return (
    <span class="old">
      {children} <small>({ago(ms)})</small>
    </span>
  );
}
