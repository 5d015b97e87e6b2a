/** Finds the PostgreSQL installations of a machine. */
import { readdir, realpath, stat } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { PgorbitError } from '../system/errors.ts';
import type { BuildSource } from '../model/build.ts';
import type { EngineSpec } from '../model/spec.ts';
import { embeddedPackage, embeddedSource, installEmbedded } from './embedded.ts';
import { NEWEST, NEWEST_BY_DEFAULT, OLDEST, SUPPORTED } from '../model/versions.ts';
import { citusIn, howToInstallCitus, OLDEST_CITUS } from './citus.ts';
import { run } from '../system/programs.ts';

const DEBIAN = '/usr/lib/postgresql';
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
    const parsed = parseVersion(
      (await run(join(bin, 'postgres'), ['--version'], { timeout: 20_000 })).stdout,
    );
    return parsed === null ? null : { ...parsed, bin, source, tools };
  } catch {
    return null;
  }
}

const supported = (engine: Engine): boolean => engine.major >= OLDEST && engine.major <= NEWEST;

async function debianEngines(): Promise<Engine[]> {
  const names = await readdir(DEBIAN).catch(() => []);
  const found = await Promise.all(
    names
      .filter((name) => /^\d+$/.test(name))
      .map((name) => engineIn(join(DEBIAN, name, 'bin'), 'debian')),
  );
  return found.filter((engine) => engine !== null).sort((a, b) => b.major - a.major);
}

async function pathEngines(): Promise<Engine[]> {
  const folders = new Set<string>();
  for (const folder of (process.env['PATH'] ?? '').split(delimiter)) {
    if (folder === '') continue;
    const real = await realpath(folder).catch(() => null);
    if (real !== null) folders.add(real);
  }
  const found = await Promise.all([...folders].map((folder) => engineIn(folder, 'path')));
  return found.filter((engine) => engine !== null).sort((a, b) => b.major - a.major);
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
 * All installed versions: first Debian's packages, then those on the PATH, each with the newest
 * version first.
 */
async function installedEngines(): Promise<Engine[]> {
  const debian = await debianEngines();
  const seen = new Set(debian.map((engine) => engine.bin));
  return [...debian, ...(await pathEngines()).filter((engine) => !seen.has(engine.bin))].filter(
    supported,
  );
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
  return [...(await installedEngines()), ...embedded.values()];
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

async function engineWithCitus({ bin, version }: EngineSpec): Promise<Engine> {
  const all = bin === null ? await installedEngines() : [await engineInFolder(bin, version)];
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

/**
 * Chooses the PostgreSQL for a manifest: the folder that it specifies, otherwise the newest
 * installed version up to 18 (with Debian's packages before the PATH), and the embedded one only if
 * no other fits. If the manifest specifies a version, it must match. Throws `engine-missing` with
 * the places that were searched and a command that installs PostgreSQL.
 */
export async function findEngine(spec: EngineSpec, home: string): Promise<Engine> {
  if (spec.needsCitus) return engineWithCitus(spec);
  if (spec.bin !== null) return engineInFolder(spec.bin, spec.version);
  if (spec.version !== null)
    refuseUnsupported(spec.version, `the manifest requires PostgreSQL ${spec.version}`);
  const fits = ({ major }: Engine): boolean =>
    spec.version === null ? major <= NEWEST_BY_DEFAULT : major === spec.version;
  const installed = await installedEngines();
  const best = installed
    .filter(fits)
    .reduce<Engine | null>((a, b) => (a === null || b.major > a.major ? b : a), null);
  if (best !== null) return best;
  const embedded = await embeddedEngine(home, spec.version);
  if (embedded !== null && supported(embedded) && fits(embedded)) return embedded;

  const others = [...installed, ...(embedded === null ? [] : [embedded])].map(
    (engine) => `${engine.version} in ${engine.bin}`,
  );
  const wanted = spec.version === null ? 'PostgreSQL' : `PostgreSQL ${spec.version}`;
  throw new PgorbitError(
    'engine-missing',
    `could not find ${wanted} in ${DEBIAN}/*/bin, the PATH or the npm package ${embeddedPackage()}` +
      `${others.length === 0 ? '' : `; found ${others.join(', ')}`}`,
    {
      hint: `apt-get install postgresql-${spec.version ?? NEWEST_BY_DEFAULT}, or ${
        (spec.version ?? 0) > NEWEST_BY_DEFAULT
          ? `take it from npm as docs/manifest.md describes under "engine"`
          : `npm install ${embeddedPackage()}`
      }`,
    },
  );
}
