/**
 * Loads the bundled command line with V8's code cache. Parsing and compiling would otherwise take
 * longer than most commands need for their work. Node's own cache would be filled by each
 * user's first command, and is kept in a shared temporary folder; this one is made by the build.
 */
import { Script } from 'node:vm';
import type * as Main from '../main.ts';

// Only files of the installation are read here, which are as trusted as this one.
const fs = process.getBuiltinModule('fs');

const SOURCE = `${import.meta.dirname}/bundle.js`;
const CACHE = `${import.meta.dirname}/bundle.cache`;

/** V8 checks only its own version and flags, and the length of the source. Builds of Node differ in more. */
const cacheHeader = (): Buffer =>
  Buffer.from(`${JSON.stringify([process.versions, process.config])}\n`);

function readCache(): Buffer | undefined {
  if (!fs.existsSync(CACHE)) return undefined;
  const [cache, header] = [fs.readFileSync(CACHE), cacheHeader()];
  return header.equals(cache.subarray(0, header.length))
    ? cache.subarray(header.length)
    : undefined;
}

export function loadBundle(): { program: typeof Main; saveCache(): void } {
  const source = fs.readFileSync(SOURCE, 'latin1');
  const script = new Script(source, { filename: 'dist/cli/bundle.js', cachedData: readCache() });
  const module = { exports: {} as typeof Main };
  script.runInThisContext()(module, import.meta);
  return {
    program: module.exports,
    saveCache: () =>
      fs.writeFileSync(CACHE, Buffer.concat([cacheHeader(), script.createCachedData()])),
  };
}
