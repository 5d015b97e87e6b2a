/**
 * Lets PostgreSQL check settings before a server uses them. `postgres -C` checks the name and value
 * of each option, prints one setting and exits. It needs no data directory
 * (see PostmasterMain in src/backend/postmaster/postmaster.c).
 */
import { join } from 'node:path';
import { tersely } from './explain.ts';
import type { Engine } from './find.ts';
import { closest } from '../system/closest.ts';
import { PgorbitError } from '../system/errors.ts';
import type { ClusterSpec } from '../model/spec.ts';
import { INCREMENTAL_SINCE } from '../model/versions.ts';
import { runForeign } from '../system/foreign-program.ts';
import { repositoriesOf } from '../contract/repositories.ts';

/** Throws `setting-refused` with all settings of `spec` that this PostgreSQL does not accept. */
export async function refuseBadSettings(
  engine: Engine,
  spec: Pick<ClusterSpec, 'groups'>,
): Promise<void> {
  const refused: string[] = [];
  for (const group of Object.values(spec.groups)) {
    if (
      repositoriesOf(group).some(({ backup }) => backup?.incremental != null) &&
      engine.major < INCREMENTAL_SINCE
    )
      throw new PgorbitError(
        'setting-refused',
        `group ${group.name} asks for incremental backups, which need PostgreSQL ${INCREMENTAL_SINCE} or later, and this is ${engine.version}`,
        { hint: 'remove `incremental` from `backup` in the manifest' },
      );
    const settings = Object.entries(group.settings);
    if (settings.length === 0) continue;
    if ((await complaint(engine, settings)) === null) {
      const reserved = reservesAll(group.settings);
      if (reserved !== null) refused.push(`group ${group.name}: ${reserved}`);
      continue;
    }
    // PostgreSQL stops at the first error. To report all errors, each setting is checked
    // separately.
    for (const setting of settings) {
      const said = await complaint(engine, [setting]);
      if (said === null) continue;
      const meant = said.includes('unrecognized configuration parameter')
        ? closest(setting[0], await settingNames(engine))
        : undefined;
      refused.push(`group ${group.name}: ${said}${meant ? `; did you mean ${meant}?` : ''}`);
    }
  }
  if (refused.length === 0) return;
  throw new PgorbitError(
    'setting-refused',
    `PostgreSQL ${engine.version} refuses ${refused.length === 1 ? 'a setting' : `${refused.length} settings`}:\n${refused.map((line) => `  - ${line}`).join('\n')}`,
    {
      hint: 'correct the command, or `settings` in the manifest; `pgorbit set name=` removes a setting',
    },
  );
}

const settingNames = ({ bin }: Engine): Promise<string[]> =>
  runForeign(join(bin, 'postgres'), ['--describe-config']).then(
    ({ stdout }) => stdout.toLowerCase().match(/^\w+(?=\t)/gm) ?? [],
    () => [],
  );

/**
 * Returns an error message if all connections are reserved, otherwise null. PostgreSQL checks this
 * too, but `postgres -C` exits before that check.
 */
export function reservesAll(settings: Readonly<Record<string, string>>): string | null {
  const reserved =
    Number(settings['superuser_reserved_connections'] ?? 3) +
    Number(settings['reserved_connections'] ?? 0);
  const all = Number(settings['max_connections'] ?? 100);
  return reserved < all
    ? null
    : `max_connections (${all}) must be greater than the number of reserved connections (${reserved})`;
}

/** The server's error message about these settings, or null. */
export function complaint(
  engine: Pick<Engine, 'bin'>,
  settings: readonly [string, string][],
): Promise<string | null> {
  const options = settings.flatMap(([name, value]) => ['-c', `${name}=${value}`]);
  return runForeign(join(engine.bin, 'postgres'), [
    '-C',
    'max_connections',
    '-D',
    '/',
    '-c',
    'config_file=/dev/null',
    ...options,
  ]).then(
    () => null,
    ({ stderr, message }: Error & { stderr?: string }) =>
      parseComplaint(stderr || message, settings),
  );
}

/** Joins the server's FATAL and HINT messages. */
export function parseComplaint(stderr: string, settings: readonly [string, string][]): string {
  const said = /FATAL:\s*(.*)/.exec(tersely(stderr))?.[1] ?? stderr.trim().split('\n').at(-1) ?? '';
  const hint = /HINT:\s*(.*)/.exec(stderr)?.[1];
  const [only] = settings;
  return `${only !== undefined && settings.length === 1 && !said.includes(only[0]) ? `${only[0]}: ` : ''}${said}${hint === undefined ? '' : ` (${hint})`}`;
}
