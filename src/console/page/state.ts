/** What the page knows of the cluster. feed.ts fills these signals, and all views read them. */
import { computed, signal } from '@preact/signals';
import type { GroupStatus } from '../../model/api.ts';
import type { Live } from '../../model/live.ts';
import type { OrbitEvent } from '../../system/event.ts';
import type { Session } from '../api/session.ts';
import type { Leaderless } from '../api/stream.ts';
import type { Link } from './connection.ts';
import { clusterHealth, outageHealth, type Outage } from './health/health.ts';
import { route } from './route.ts';

/** A value is shown as old from this age on. */
export const OLD_MS = 3000;

/** Null until the server has answered. */
export const session = signal<Session | null>(null);

/** The state of the connection to the server; null while it is first tried. */
export const contact = signal<Link | null>(null);

/** The last document that has arrived; null before the first. */
export const live = signal<Live | null>(null);

/** Null while an agent leads. */
export const leaderless = signal<Leaderless | null>(null);

/** The time since `live` was measured, in whole seconds. */
export const ageMs = signal(0);

/** The same, but 0 until that is old. */
export const oldForMs = computed(() => (ageMs.value < OLD_MS ? 0 : ageMs.value));

/** Why `live` may not describe the present; null if it does. */
const outage = computed((): Outage | null => {
  const facts = { host: session.value?.host ?? location.host, forMs: ageMs.value };
  if (contact.value?.state === 'lost') return { lost: 'host', ...facts };
  if (leaderless.value !== null) return { lost: 'leader', ...facts, local: leaderless.value.local };
  return oldForMs.value > 0 && live.value !== null ? { lost: 'news', ...facts } : null;
});

export const isOld = computed(() => outage.value !== null);

/** For how long each silent host has been so, if the page has seen it answer before. */
export const silentMs = signal<Readonly<Record<string, number>>>({});

/** The hosts whose agents are known not to answer. */
export const silentHosts = computed((): string[] =>
  ((leaderless.value?.local ?? live.value?.status)?.agents ?? [])
    .filter(({ state }) => state === 'unreachable')
    .map(({ host }) => host),
);

/** The hosts that the serving host can't ask for their events. */
export const unasked = signal<readonly string[]>([]);

/** The hosts whose events may be missing. */
export const withoutEvents = computed((): string[] =>
  [...new Set([...silentHosts.value, ...unasked.value])].sort(),
);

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

/** The cluster's health in a sentence; null while nothing is known. */
export const health = computed((): ReturnType<typeof clusterHealth> | null => {
  if (outage.value !== null) return outageHealth(outage.value, live.value);
  return (
    live.value && clusterHealth({ live: live.value, silentMs: silentMs.value, now: now.value })
  );
});
