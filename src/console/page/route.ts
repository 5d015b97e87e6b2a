/** The page's addresses: `#VIEW/ARGUMENT/…?group=GROUP`. */
import { signal } from '@preact/signals';

/** In the order of the sidebar. */
export const VIEW_IDS = [
  'overview',
  'shards',
  'events',
  'storage',
  'branches',
  'connect',
  'actions',
  'settings',
  'activity',
  'member',
] as const;
export type ViewId = (typeof VIEW_IDS)[number];

export interface Route {
  view: ViewId;
  args: string[];
  /** The chosen group. It stays chosen until an address names another one. */
  group: string | null;
}

export const route = signal<Route>({ view: 'overview', args: [], group: null });

/** An address that names no view leads to the overview. */
export function parseRoute(hash: string, chosen: string | null): Route {
  const [path = '', query] = hash.replace(/^#\/?/, '').split('?');
  const [name, ...args] = path.split('/').filter(Boolean).map(decode);
  const view = VIEW_IDS.find((id) => id === name);
  const group = new URLSearchParams(query).get('group') ?? chosen;
  return view === undefined ? { view: 'overview', args: [], group } : { view, args, group };
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** The address of a view of the chosen group. */
export function link(view: ViewId, ...args: string[]): string {
  return groupLink(route.value.group, view, ...args);
}

/** The address of a view of another group, such as `groupLink('dn1', 'member', 'n2')`. */
export function groupLink(group: string | null, view: ViewId, ...args: string[]): string {
  const path = [view, ...args].map(encodeURIComponent).join('/');
  return `#${path}${group === null ? '' : `?group=${encodeURIComponent(group)}`}`;
}

/** Going to the present address opens again what it names. */
export function go(address: string): void {
  if (location.hash === address) route.value = parseRoute(address, route.peek().group);
  else location.hash = address;
}

export function followAddress(): void {
  const read = (): void => {
    route.value = parseRoute(location.hash, route.peek().group);
  };
  addEventListener('hashchange', read);
  read();
}
