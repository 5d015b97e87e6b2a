/** Finds the system's PgBouncer, and has it judge the user's settings. */
import { tmpdir } from 'node:os';
import { delimiter, isAbsolute, join } from 'node:path';
import { cleanEnvironment } from '../system/environment.ts';
import { PgorbitError } from '../system/errors.ts';
import { postgresOsUser } from '../system/os-user.ts';
import { exposedPart } from '../system/paths/exposure.ts';
import { chmod, existsSync, mkdtemp, rm, writeFile } from '../system/paths/fs.ts';
import { isRoot, rootOrCaller } from '../system/paths/trust.ts';
import { run } from '../system/programs.ts';
import { isAtLeast, openHoles, SOUND_VERSION, type Exposure } from './pgbouncer-holes.ts';

/** Packages install it there, and most accounts lack these on their PATH. */
const FOLDERS = ['/usr/local/sbin', '/usr/sbin'];
const OLDEST = '1.18';
const TIMEOUT_MS = 20_000;
export const HOW_TO_INSTALL = 'apt-get install pgbouncer && systemctl disable --now pgbouncer';

/** Reads what `--version` or SHOW VERSION says. */
export const versionIn = (text: string): string | undefined =>
  /^PgBouncer (\d[\d.]*)/i.exec(text)?.[1];

/** Runs it under the servers' account, and returns what it has printed, also if it has failed. */
async function outputOf(program: string, argument: string): Promise<string> {
  const user = await postgresOsUser();
  const options = { env: cleanEnvironment(), cwd: '/', timeout: TIMEOUT_MS };
  const { stdout, stderr } = await run(program, [argument], {
    ...options,
    ...(user && { uid: user.uid, gid: user.gid }),
  }).catch((error: Error & { stdout?: string; stderr?: string }) => ({
    stdout: error.stdout,
    stderr: error.stderr || error.message,
  }));
  return `${stdout ?? ''}${stderr}`;
}

/** Null if none is installed. */
export async function findPgBouncer(): Promise<{ program: string; version: string } | null> {
  const program = [...(process.env['PATH'] ?? '').split(delimiter), ...FOLDERS]
    .map((folder) => join(folder, 'pgbouncer'))
    .find(
      (file) =>
        isAbsolute(file) &&
        existsSync(file) &&
        !(isRoot() && exposedPart(file, rootOrCaller) !== null),
    );
  if (program === undefined) return null;
  const output = await outputOf(program, '--version');
  const version = versionIn(output);
  if (version !== undefined && isAtLeast(version, OLDEST)) return { program, version };
  throw new PgorbitError(
    'engine-missing',
    `${program} is not PgBouncer ${OLDEST} or later: ${output.split('\n')[0]}`,
    { hint: 'install a newer one, or use `router: true` in place of `pgbouncer`' },
  );
}

/** These keep the SCRAM keys only of a role's first login, and need them to log in to the server. */
const FAULTY = new Set(['1.25.1', '1.25.2']);

/** One that is running stays, because it serves most clients. */
export const faultOf = (version: string | undefined): PgorbitError | null =>
  FAULTY.has(version ?? '')
    ? new PgorbitError(
        'engine-missing',
        `PgBouncer ${version} locks a role out if its first login has a wrong password`,
        { hint: 'install another version, or use `router: true` in place of `pgbouncer`' },
      )
    : null;

/**
 * A running PgBouncer would only log a bad setting, and apply a part of its file.
 * @returns its program
 * @throws `engine-missing` and `manifest-invalid`
 */
export async function requirePgBouncer(settings: Record<string, string>): Promise<string> {
  const found = await findPgBouncer();
  if (found === null)
    throw new PgorbitError('engine-missing', 'PgBouncer is not installed', {
      hint: `${HOW_TO_INSTALL}; or use \`router: true\` in place of \`pgbouncer\``,
    });
  if (Object.keys(settings).length === 0) return found.program;
  const folder = await mkdtemp(join(tmpdir(), 'pgorbit-pgbouncer-'));
  try {
    // With no address to listen on, it exits after it has read the file.
    const lines = Object.entries({ ...settings, unix_socket_dir: '', syslog: 0 });
    const file = join(folder, 'trial.ini');
    await writeFile(file, `[pgbouncer]\n${lines.map((one) => `${one.join(' = ')}\n`).join('')}`);
    await chmod(file, 0o644);
    await chmod(folder, 0o755);
    const output = await outputOf(found.program, file);
    if (output.includes('nowhere to listen on')) return found.program;
    const why = /(?:ERROR|FATAL) (.*)/.exec(output)?.[1] ?? output.trim();
    throw new PgorbitError(
      'manifest-invalid',
      `PgBouncer ${found.version} refuses its settings: ${why}`,
      {
        hint: 'correct `settings` of `pgbouncer`; `man 5 pgbouncer` lists those of this version',
      },
    );
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** @throws `engine-missing` or `unsafe` if the installed version must not be put to this use */
export async function refuseUnfitVersion(exposure: Exposure): Promise<void> {
  const version = (await findPgBouncer())?.version;
  const fault = faultOf(version);
  if (fault !== null) throw fault;
  const holes = version === undefined ? [] : openHoles(version, exposure);
  if (holes.length > 0)
    throw new PgorbitError(
      'unsafe',
      `in ${exposure.mode} mode, PgBouncer ${version} can let one role act as any other (${holes.join(', ')})`,
      {
        hint: `install ${SOUND_VERSION} or later, or use \`router: true\`; or list each in \`pgbouncer\`, as \`cves: { ${holes[0]}: fixed }\` if the package's changelog names it, and as \`accepted\` if you trust every role`,
      },
    );
}
