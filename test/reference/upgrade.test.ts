/** docs/upgrade.md names every key of the manifest that has to go before a return to an earlier release. */
import { readdirSync } from 'node:fs';
import { expect, it } from 'vitest';
import { isOlder, RELEASE } from '../../src/contract/release.ts';
import { ROOT } from '../support/built.ts';
import { manifestKeys } from '../surface/from-files.ts';
import { released, RELEASES, type Name } from '../surface/surface.ts';
import { codeIn, rowsOf, sectionsOf, textOf } from './pages.ts';

const files = readdirSync(RELEASES);
const releaseOf = (file: string): string => /^\d+\.\d+\.\d+/.exec(file)![0];
const releases = [...new Set([...files.map(releaseOf), RELEASE])].sort((a, b) =>
  isOlder(a, b) ? 1 : -1,
);

/** The paths of the keys, lists and keywords that the schema of a release accepts. */
function acceptedBy(release: string): string[] {
  const names: Name[] =
    release === RELEASE
      ? manifestKeys(ROOT)
      : released(files.filter((file) => !isOlder(release, releaseOf(file))));
  return names
    .filter(([place]) => place.startsWith('manifest '))
    .flatMap(([place, name]) => [...(place.endsWith('[]') ? [place] : []), `${place}.${name}`])
    .map((path) => path.replace('manifest $.', '').replaceAll('*', 'NAME'));
}

/** What `from` accepts and `to` does not, without what is inside another such key. */
function refused(from: string, to: string): string[] {
  const known = new Set(acceptedBy(to));
  const added = [...new Set(acceptedBy(from))].filter((path) => !known.has(path));
  const isInside = (path: string, outer: string): boolean =>
    path.startsWith(`${outer}.`) || path.startsWith(`${outer}[`);
  return added.filter((path) => !added.some((outer) => isInside(path, outer))).sort();
}

it('has the keys that each release has added to the schema, and no other', () => {
  const rows = rowsOf(sectionsOf(textOf('docs/upgrade.md')).get('Going back')!);
  expect(rows.map(([from, to, keys]) => [from, to, codeIn(keys)])).toEqual(
    releases.slice(1).map((to, i) => [releases[i], to, refused(releases[i]!, to)]),
  );
});
