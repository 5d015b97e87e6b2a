/** For tests: compares data directories file by file. */
import { hash } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';

function digestsOf(dir: string, ignored: RegExp): Map<string, string> {
  const paths = readdirSync(dir, { recursive: true, encoding: 'utf8' });
  if (!paths.includes('global/pg_control')) throw new Error(`${dir} is no data directory`);
  const digestOf = (path: string): string =>
    statSync(path).isDirectory() ? 'folder' : hash('sha1', readFileSync(path));
  return new Map(
    paths.filter((path) => !ignored.test(path)).map((path) => [path, digestOf(join(dir, path))]),
  );
}

/** The files and folders that only one of the two has, or whose contents differ. */
export function differingFiles(ours: string, theirs: string, ignored: RegExp): string[] {
  const [one, other] = [digestsOf(ours, ignored), digestsOf(theirs, ignored)];
  return [...new Set([...one.keys(), ...other.keys()])]
    .filter((path) => one.get(path) !== other.get(path))
    .sort();
}
