/**
 * The surface of a release: the names that programs rely on. Each release has a file in `releases/`
 * with the names that it added, one line for each place: `PLACE: NAME NAME …`.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** One name in one place, such as `['command up', '--dry-run']`. */
export type Name = readonly [place: string, name: string];

export const RELEASES = join(import.meta.dirname, 'releases');

export const keyOf = ([place, name]: Name): string => `${place}: ${name}`;

/** The names that these files of `releases/` record; by default those of all releases. */
export function released(files = readdirSync(RELEASES)): Name[] {
  return files.flatMap((file) =>
    readFileSync(join(RELEASES, file), 'utf8')
      .trimEnd()
      .split('\n')
      .flatMap((line) => {
        const [place = '', names = ''] = line.split(': ');
        return names.split(' ').map((name): Name => [place, name]);
      }),
  );
}

export function render(names: readonly Name[]): string {
  const places = new Map<string, Set<string>>();
  for (const [place, name] of names) places.set(place, (places.get(place) ?? new Set()).add(name));
  return [...places]
    .map(([place, all]) => `${place}: ${[...all].sort().join(' ')}\n`)
    .sort()
    .join('');
}

/** The released names of a kind (the first word of their place) that `present` lacks. */
export function missing(kind: string, present: readonly Name[]): string[] {
  const wanted = released().filter(([place]) => place.split(' ')[0] === kind);
  if (wanted.length === 0) throw new Error(`no release has names of the kind ${kind}`);
  const there = new Set(present.map(keyOf));
  return wanted.map(keyOf).filter((key) => !there.has(key));
}
