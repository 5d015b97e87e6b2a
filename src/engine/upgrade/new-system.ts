/** Creates the new database system, and finds the settings that its version does not accept. */
import { join } from 'node:path';
import {
  appendFile,
  copyFile,
  readdir,
  readlink,
  rm,
  symlink,
  writeFile,
} from '../../system/paths/fs.ts';
import { readText } from '../../system/durable.ts';
import { cleanEnvironment } from '../../system/environment.ts';
import { ifMissing } from '../../system/errors.ts';
import { run } from '../../system/programs.ts';
import {
  CONFIG_FILE,
  quoteSetting,
  renderConfig,
  withoutSettings,
  writeConfig,
} from '../config.ts';
import type { ControlData } from '../control.ts';
import { explainInitdb } from '../initdb.ts';
import { complaint, parseComplaint } from '../refused-settings.ts';
import { DEFAULT_SETTINGS } from '../settings.ts';
import type { Obstacle } from './findings.ts';
import type { Build, Site, UpgradeJob } from './job.ts';
import type { Survey } from './survey.ts';

type Settings = Record<string, string>;

/** The options that give the new system the properties of the old one. Pure. */
export function initdbOptions(
  { installUser, template }: Pick<Survey, 'installUser' | 'template'>,
  control: Pick<ControlData, 'walSegmentSize' | 'dataChecksumVersion'>,
  major: number,
): string[] {
  const provider = { i: 'icu', b: 'builtin' }[template['datlocprovider'] ?? ''];
  const locale = template['datlocale'] ?? template['daticulocale'];
  const rules = template['daticurules'];
  const noChecksums = major >= 18 ? ['--no-data-checksums'] : [];
  return [
    `--username=${installUser.name}`,
    `--encoding=${template.encoding}`,
    `--lc-collate=${template['datcollate']}`,
    `--lc-ctype=${template['datctype']}`,
    ...(provider ? [`--locale-provider=${provider}`, `--${provider}-locale=${locale}`] : []),
    ...(rules ? [`--icu-rules=${rules}`] : []),
    ...(control.dataChecksumVersion === 0 ? noChecksums : ['--data-checksums']),
    `--wal-segsize=${control.walSegmentSize / 2 ** 20}`,
  ];
}

/** @throws `engine-failed`, `volume-full` */
export async function createSystem(build: Build, site: Site, options: string[]): Promise<void> {
  await run(
    join(build.bin, 'initdb'),
    [`--pgdata=${site.new}`, ...options, '--auth=trust', '--no-sync', '--no-instructions'],
    { cwd: site.run, env: cleanEnvironment() },
  ).catch((error: unknown) => {
    throw explainInitdb({ dataDir: site.new, engine: build }, error);
  });
}

/** A rule that "cannot match", such as hostssl without SSL, does not keep a server from starting. */
const RULE_ERRORS = `copy (select 'refused: ' || format('line %s: %s', line_number, error)
  from pg_hba_file_rules where coalesce(error !~ 'cannot match', type is null)
  union all select 'all rules were ' || 'read') to stdout`.replaceAll('\n', ' ');

/** Lets the new version read the primary's access rules. It would not start with an invalid one. */
export async function refusedRules({ bin }: Build, site: Site, file: string): Promise<Obstacle[]> {
  const server = run(
    join(bin, 'postgres'),
    ['--single', '-F', '-D', site.new, '-c', `hba_file=${file}`, 'template1'],
    { cwd: site.run, env: cleanEnvironment() },
  );
  server.child.stdin?.on('error', () => undefined).end(`${RULE_ERRORS}\n`);
  const { stdout, stderr } = await server;
  const errors = [...stdout.matchAll(/refused: (.*)/g)].map(([, error]) => error);
  if (!stdout.includes('all rules were read')) errors.push(parseComplaint(stderr, []));
  return errors.map((error) => ({
    code: 'setting-refused',
    text: `pg_hba.conf, ${error}. Change that rule in \`pg_hba\` of the manifest`,
  }));
}

const PRELOADS = /^(shared|session|local)_preload_libraries$/;

/**
 * Checks the settings of all sources one by one, because PostgreSQL stops at the first error.
 * @returns the obstacles, and the names of the settings that cause them
 */
export async function refusedSettings(
  job: UpgradeJob,
  survey: Survey,
  site: Site,
): Promise<{ obstacles: Obstacle[]; names: Set<string> }> {
  const build = job.builds.new;
  const sources: [where: string, remedy: (name: string) => string, Settings][] = [
    ['the manifest', (name) => `\`pgorbit set ${name}=\` removes it`, job.settings],
    ['ALTER SYSTEM', (name) => `\`pgorbit set ${name}=\` removes it`, survey.autoSettings],
    ['postgresql.conf', () => 'Remove it from that file', survey.baseSettings],
  ];
  const found = { obstacles: [] as Obstacle[], names: new Set<string>() };
  const refuse = (name: string, text: string): void => {
    found.names.add(name);
    found.obstacles.push({ code: 'setting-refused', text });
  };
  for (const [where, remedy, settings] of sources) {
    const all = Object.entries(settings);
    if (all.length === 0 || (await complaint(build, all)) === null) continue;
    for (const setting of all) {
      const said = await complaint(build, [setting]);
      if (said !== null)
        refuse(setting[0], `a setting of ${where}: ${said}. ${remedy(setting[0])}`);
    }
  }
  for (const name of survey.sessionSettings)
    if ((await complaint(build, [[name, '0']]))?.includes('unrecognized configuration parameter'))
      refuse(
        name,
        `ALTER ROLE or ALTER DATABASE has set ${name}, which no longer exists. Reset it; psql's \\drds shows where`,
      );
  const inForce = { ...survey.baseSettings, ...job.settings, ...survey.autoSettings };
  for (const [name, value] of Object.entries(inForce))
    for (const library of PRELOADS.test(name) ? (value.match(/[^\s,"]+/g) ?? []) : []) {
      const path = name.startsWith('local') ? `$libdir/plugins/${library}` : library;
      const said = await failsToLoad(build, site, path, inForce['dynamic_library_path']);
      if (said !== null)
        refuse(name, `${name}: ${said}. Install ${library} for the new version, or remove it`);
    }
  return found;
}

/** To compute shared_memory_size, `postgres -C` loads the libraries. */
function failsToLoad(
  { bin }: Build,
  site: Site,
  library: string,
  path = '$libdir',
): Promise<string | null> {
  const options = [`shared_preload_libraries=${library}`, `dynamic_library_path=${path}`];
  return run(
    join(bin, 'postgres'),
    ['-C', 'shared_memory_size', '-D', site.new, ...options.flatMap((one) => ['-c', one])],
    { cwd: site.run, env: cleanEnvironment() },
  ).then(
    () => null,
    // Other errors may be those of a library that needs another one to be loaded first.
    ({ stderr = '' }: { stderr?: string }) =>
      /could not (access file|load library)|incompatible library/.test(stderr)
        ? parseComplaint(stderr, [])
        : null,
  );
}

export const settingLines = (settings: Settings): string =>
  Object.entries(settings)
    .map(([name, value]) => `${name} = ${quoteSetting(value)}\n`)
    .join('');

/** Gives the new system the settings of postgresql.conf and of the manifest, except `without`. */
export async function configureSystem(
  job: UpgradeJob,
  survey: Survey,
  site: Site,
  without: ReadonlySet<string>,
): Promise<void> {
  const accepted = (settings: Settings): Settings =>
    Object.fromEntries(Object.entries(settings).filter(([name]) => !without.has(name)));
  const base = accepted(survey.baseSettings);
  const file = join(site.new, 'postgresql.conf');
  await writeFile(file, withoutSettings((await readText(file)) ?? '', (name) => name in base).text);
  await appendFile(file, `# Carried over by the upgrade:\n${settingLines(base)}`);
  const own = Object.entries(DEFAULT_SETTINGS(job.builds.new.major)).filter(([, value]) => value);
  const text = renderConfig({ own: Object.fromEntries(own), user: accepted(job.settings) });
  await writeConfig(site.new, `${text}${job.resetNotes}`);
}

/** The files of a data directory that belong to one version, or to one run of a server. */
const NOT_CARRIED = new RegExp(
  `^(PG_VERSION|postmaster\\..*|postgresql\\.conf|${CONFIG_FILE}|pgorbit\\.carried\\.json|\\w+\\.signal|backup_.*|tablespace_map.*|current_logfiles|pgsql_tmp.*|core(\\.\\d+)?|.*\\.tmp)$`,
);

/**
 * Gives the new system the other files of the old data directory: those of ALTER SYSTEM, the access
 * rules, and whatever settings may refer to, such as certificates. The agent and the server may
 * replace or delete a file meanwhile, at which `cp` would fail.
 */
export async function carryFiles(from: string, site: Site): Promise<void> {
  for (const name of ['postmaster.opts', 'postgresql.auto.conf'])
    await rm(join(site.new, name), { force: true });
  for (const entry of await readdir(from, { withFileTypes: true })) {
    if (entry.name.startsWith('pg_wal') || NOT_CARRIED.test(entry.name)) continue;
    const [source, target] = [join(from, entry.name), join(site.new, entry.name)];
    if (entry.isFile()) await copyFile(source, target).catch(ifMissing(null));
    const link = entry.isSymbolicLink() ? await readlink(source).catch(ifMissing(null)) : null;
    if (link === null) continue;
    await rm(target, { force: true });
    await symlink(link, target);
  }
}
