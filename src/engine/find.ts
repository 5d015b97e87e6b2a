/** Finds the PostgreSQL installations of a machine. */
import { basename, dirname, join } from 'node:path';
import { readdir, stat } from '../system/paths/fs.ts';
import { PgorbitError } from '../system/errors.ts';
import type { BuildSource } from '../model/build.ts';
import { FIRST_LAYOUTS } from '../model/compat.ts';
import type { EngineSpec } from '../model/spec.ts';
import { embeddedPackage, embeddedSource, installEmbedded } from './embedded.ts';
import { NEWEST, NEWEST_BY_DEFAULT, OLDEST, SUPPORTED } from '../model/versions.ts';
import { citusIn, howToInstallCitus, OLDEST_CITUS } from './citus.ts';
import { exists } from '../system/durable.ts';
import { DEBIAN, LAYOUTS, packagesIn, partialMark, type Layout } from './builds/layouts.ts';
import { runForeign } from '../system/foreign-program.ts';
import { isPackaged } from '../system/home.ts';

/** npm may still be writing a package whose `postgres` changed more recently than this. */
const SETTLED_MS = 10_000;

export interface Engine {
  major: number;
  /** The version as PostgreSQL prints it, such as `18.4`. */
  version: string;
  /** The folder that contains the programs. */
  bin: string;
  source: BuildSource;
  /** The names of the programs in `bin`. */
  tools: ReadonlySet<string>;
}

/** Parses the output of `postgres --version`, or returns null. */
export function parseVersion(output: string): { major: number; version: string } | null {
  const match = /\(PostgreSQL\) ((\d+)(?:\.\d+|beta\d+|rc\d+|devel)?)/.exec(output);
  return match === null ? null : { major: Number(match[2]), version: match[1]! };
}

/** The PostgreSQL in a folder, or null if `postgres` or `initdb` is missing or does not run. */
async function engineIn(bin: string, source: Engine['source']): Promise<Engine | null> {
  const tools = new Set(await readdir(bin).catch(() => []));
  if (!tools.has('postgres') || !tools.has('initdb')) return null;
  try {
    if (await exists(partialMark(dirname(bin)))) return null;
    const parsed = parseVersion((await runForeign(join(bin, 'postgres'), ['--version'])).stdout);
    return parsed === null ? null : { ...parsed, bin, source, tools };
  } catch {
    return null;
  }
}

const supported = (engine: Engine): boolean => engine.major >= OLDEST && engine.major <= NEWEST;

/** The layouts that are searched, in the order of preference. A conda environment has to be named. */
export const SEARCHED: readonly Layout[] = ['installed', 'debian', 'path', 'redhat'];

const packagesOf = ({ bin }: Engine): number => packagesIn(basename(dirname(bin))).length;

/**
 * The supported builds of these layouts, those of each layout with the newest major version first.
 * Of pgorbit's own installations, the one with the most packages and then the newest comes first.
 */
export async function enginesOf(layouts: readonly Layout[], home: string): Promise<Engine[]> {
  const seen = new Set<string>();
  const all: Engine[] = [];
  for (const layout of layouts) {
    const folders = (await LAYOUTS[layout](home)).filter((bin) => !seen.has(bin) && seen.add(bin));
    const found = (await Promise.all(folders.map((bin) => engineIn(bin, layout)))).flatMap(
      (engine) => (engine !== null && supported(engine) ? [engine] : []),
    );
    if (layout === 'installed')
      found.sort(
        (a, b) =>
          packagesOf(b) - packagesOf(a) ||
          b.version.localeCompare(a.version, 'en', { numeric: true }),
      );
    all.push(...found.sort((a, b) => b.major - a.major));
  }
  return all;
}

/**
 * Returns a fingerprint of the installed `postgres` program, which changes when an update replaces
 * the program. Returns null if it is missing, or if npm may still be writing the package.
 */
export async function buildOf(
  { bin, source, major }: Engine,
  home: string,
): Promise<string | null> {
  const folder = source === 'embedded' ? await embeddedSource(home, major) : bin;
  const found = folder === null ? null : await stat(join(folder, 'postgres')).catch(() => null);
  const settled = source !== 'embedded' || Date.now() - (found?.ctimeMs ?? 0) > SETTLED_MS;
  return found === null || !settled ? null : `${found.ino} ${found.mtimeMs}`;
}

async function embeddedEngine(home: string, major: number | null): Promise<Engine | null> {
  const bin = await installEmbedded(home, major);
  return bin === null ? null : engineIn(bin, 'embedded');
}

/**
 * All supported PostgreSQL installations of this machine. The embedded ones, which come last, are
 * copied to `home` if necessary.
 */
export async function listEngines(home: string): Promise<Engine[]> {
  const embedded = new Map<string, Engine>();
  for (let major = OLDEST; major <= NEWEST; major++) {
    const engine = await embeddedEngine(home, major);
    if (engine !== null && supported(engine)) embedded.set(engine.bin, engine);
  }
  return [...(await enginesOf(SEARCHED, home)), ...embedded.values()];
}

async function engineInFolder(bin: string, version: number | null): Promise<Engine> {
  const engine = await engineIn(bin, 'folder');
  if (engine === null) {
    throw new PgorbitError(
      'engine-missing',
      `${bin} does not contain working \`postgres\` and \`initdb\` programs`,
      {
        hint: 'set engine.bin to the folder that contains both, such as /usr/lib/postgresql/18/bin, or omit it',
      },
    );
  }
  if (version !== null && engine.major !== version) {
    throw new PgorbitError(
      'engine-missing',
      `${bin} contains PostgreSQL ${engine.version}, but the manifest requires ${version}`,
      {
        hint: `set engine.version to ${engine.major}, or engine.bin to a folder with PostgreSQL ${version}`,
      },
    );
  }
  refuseUnsupported(engine.major, `${bin} contains PostgreSQL ${engine.version}`);
  return engine;
}

async function engineWithCitus(
  { bin, version }: EngineSpec,
  layouts: readonly Layout[],
  home: string,
): Promise<Engine> {
  const all = bin === null ? await enginesOf(layouts, home) : [await engineInFolder(bin, version)];
  for (const engine of all.sort((a, b) => b.major - a.major))
    if (
      engine.major === (version ?? engine.major) &&
      (await citusIn(engine.bin, engine.tools)) !== null
    )
      return engine;
  throw new PgorbitError(
    'engine-missing',
    `could not find PostgreSQL${version === null ? '' : ` ${version}`} with Citus ${OLDEST_CITUS} or later in ${bin ?? `${DEBIAN}/*/bin or the PATH`}`,
    { hint: howToInstallCitus(version ?? all[0]?.major ?? null) },
  );
}

function refuseUnsupported(major: number, what: string): void {
  if (major >= OLDEST && major <= NEWEST) return;
  const why =
    major < OLDEST
      ? 'it lacks pg_backup_start and the recovery behaviour that pgorbit relies on'
      : 'this version of pgorbit does not support its control file and WAL formats';
  throw new PgorbitError('engine-missing', `${what}, but pgorbit supports ${SUPPORTED}: ${why}`, {
    hint: `use PostgreSQL ${SUPPORTED}`,
  });
}

type Chosen = Pick<Engine, 'major' | 'bin' | 'source'>;

/** Finds an earlier choice again. A new minor release may have given it another folder. */
async function engineAsChosen({ major, bin, source }: Chosen, home: string): Promise<Engine> {
  const onPath = source === 'path' ? await enginesOf(['debian', 'path'], home) : [];
  const candidates =
    source === 'embedded'
      ? [await embeddedEngine(home, major), await engineIn(bin, source)]
      : [
          ...onPath.filter((one) => one.bin === bin),
          ...onPath.filter((one) => one.source === source),
          await engineIn(bin, source),
        ];
  const found = candidates.find((one) => one?.major === major);
  if (found != null) return found;
  throw new PgorbitError(
    'engine-missing',
    `this host runs the cluster with the PostgreSQL ${major} in ${bin}, which is missing or does not work`,
    {
      hint: 'install it again, or set engine.bin to another build: `pgorbit engine ls` shows them',
    },
  );
}

/**
 * Chooses the PostgreSQL for a manifest: the folder that it specifies, otherwise the newest
 * installed version up to 18, and the embedded one only if no other fits. If the manifest specifies
 * a version, it must match. Throws `engine-missing` with the places that were searched and a command
 * that installs PostgreSQL. For existing data, use engineOfCluster() of builds/chosen.ts.
 * @param earlier the build that was found before; `unrecorded` if it is not known which one that was
 */
export async function findEngine(
  spec: EngineSpec,
  home: string,
  earlier?: Chosen | 'unrecorded',
): Promise<Engine> {
  if (spec.bin === null && typeof earlier === 'object') return engineAsChosen(earlier, home);
  const layouts = earlier === undefined ? SEARCHED : FIRST_LAYOUTS;
  if (spec.needsCitus) return engineWithCitus(spec, layouts, home);
  if (spec.bin !== null) return engineInFolder(spec.bin, spec.version);
  if (spec.version !== null)
    refuseUnsupported(spec.version, `the manifest requires PostgreSQL ${spec.version}`);
  const fits = ({ major }: Engine): boolean =>
    spec.version === null ? major <= NEWEST_BY_DEFAULT : major === spec.version;
  const installed = await enginesOf(layouts, home);
  const best = installed
    .filter(fits)
    .reduce<Engine | null>((a, b) => (a === null || b.major > a.major ? b : a), null);
  if (best !== null) return best;
  const embedded = await embeddedEngine(home, spec.version);
  if (embedded !== null && supported(embedded) && fits(embedded)) return embedded;
  if (earlier !== undefined) return findEngine(spec, home);

  const others = [...installed, ...(embedded === null ? [] : [embedded])].map(
    (engine) => `${engine.version} in ${engine.bin}`,
  );
  const wanted = spec.version === null ? 'PostgreSQL' : `PostgreSQL ${spec.version}`;
  throw new PgorbitError(
    'engine-missing',
    `could not find ${wanted} in ${DEBIAN}/*/bin, /usr/pgsql-*/bin, the PATH or the npm package ${embeddedPackage()}` +
      `${others.length === 0 ? '' : `; found ${others.join(', ')}`}`,
    {
      hint: `pgorbit engine install ${spec.version ?? NEWEST_BY_DEFAULT}, or apt-get install postgresql-${spec.version ?? NEWEST_BY_DEFAULT}${
        isPackaged()
          ? ''
          : (spec.version ?? 0) > NEWEST_BY_DEFAULT
            ? `, or take it from npm as docs/manifest.md describes under "engine"`
            : `, or npm install ${embeddedPackage()}`
      }`,
    },
  );
}
