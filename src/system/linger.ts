/**
 * What systemd does to an ordinary user who has logged out, unless that user lingers: it stops the
 * user's units, and removes the user's shared memory, which PostgreSQL needs. See loginctl(1), and
 * RemoveIPC in logind.conf(5).
 */
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { readdir, readFile, stat } from './paths/fs.ts';

export interface LoginFacts {
  uid: number;
  lingers: boolean;
  /** The texts of logind.conf and its drop-ins. A later one overrides an earlier one. */
  settings: readonly string[];
}

/** logind leaves the shared memory of system users alone. */
const LAST_SYSTEM_UID = 999;
/** In ascending precedence. */
const CONFIGURATION = [
  '/usr/lib/systemd',
  '/usr/local/lib/systemd',
  '/run/systemd',
  '/etc/systemd',
];

export const ENABLE_LINGER = 'loginctl enable-linger';

/** Says what a logout would do to running servers, or returns null if it does nothing. */
export function logoutHarm({ uid, lingers, settings }: LoginFacts): string | null {
  const isOn = (key: string, otherwise: boolean): boolean => {
    const lines = [...settings.join('\n').matchAll(new RegExp(`^\\s*${key}\\s*=\\s*(\\S+)`, 'gm'))];
    const value = lines.at(-1)?.[1];
    return value === undefined ? otherwise : /^(1|y|yes|t|true|on)$/i.test(value);
  };
  if (uid === 0) return null;
  if (isOn('KillUserProcesses', false))
    return 'when you log out, systemd kills the agents and servers that do not run in a unit';
  if (!lingers && uid > LAST_SYSTEM_UID && isOn('RemoveIPC', true))
    return "when you log out, systemd removes PostgreSQL's shared memory, and queries fail";
  return null;
}

/** Returns null if logind does not manage this user's sessions. */
export async function loginFacts(root = '/'): Promise<LoginFacts | null> {
  const uid = process.getuid?.() ?? 0;
  const exists = (path: string): Promise<boolean> =>
    stat(join(root, path)).then(
      () => true,
      () => false,
    );
  if (!(await exists(`/run/systemd/users/${uid}`))) return null;
  const dropIns = new Map<string, string>();
  for (const folder of CONFIGURATION.map((one) => join(root, one, 'logind.conf.d')))
    for (const name of await readdir(folder).catch(() => []))
      if (name.endsWith('.conf')) dropIns.set(name, join(folder, name));
  const files = [
    ...CONFIGURATION.map((folder) => join(root, folder, 'logind.conf')),
    ...[...dropIns.keys()].sort().map((name) => dropIns.get(name)!),
  ];
  return {
    uid,
    lingers: await exists(`/var/lib/systemd/linger/${userInfo().username}`),
    settings: await Promise.all(files.map((file) => readFile(file, 'utf8').catch(() => ''))),
  };
}

/** The harm of a logout on this machine, and how to avoid it; null if there is none. */
export async function logoutRisk(): Promise<{ found: string; mend: string } | null> {
  const facts = await loginFacts();
  const found = facts === null ? null : logoutHarm(facts);
  if (found === null) return null;
  return { found, mend: `run \`${ENABLE_LINGER}\` and \`pgorbit agent install-service --now\`` };
}
