/** What the page knows of the cluster. feed.ts fills these signals, and all views read them. */
import { computed, signal } from '@preact/signals';
import type { GroupStatus } from '../../model/api.ts';
import type { Live } from '../../model/live.ts';
import type { OrbitEvent } from '../../system/event.ts';
import { route } from './route.ts';

/** A value is shown as old from this age on. */
export const OLD_MS = 3000;

/** The last document that has arrived; null before the first. */
export const live = signal<Live | null>(null);

/** The time since `live` was measured, in whole seconds; 0 until it is old. */
export const oldForMs = signal(0);

export const isOld = computed(() => oldForMs.value > 0);

/** The latest events of all hosts, oldest first. */
export const events = signal<readonly OrbitEvent[]>([]);

/** The browser's time, in ms since 1970. It advances once a second. */
export const now = signal(Date.now());

/** The group that the address names. By default, the one that clients connect to. */
export const group = computed((): GroupStatus | null => {
  const groups = live.value?.status.groups ?? [];
  return (
    groups.find(({ name }) => name === route.value.group) ??
    groups.find(({ sharding }) => sharding !== undefined) ??
    groups[0] ??
    null
  );
});
