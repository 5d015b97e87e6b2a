/** Installs systemd units for the agents of this machine. */
import { homedir } from 'node:os';
import { join } from 'node:path';
import { mkdir, stat } from '../../system/paths/fs.ts';
import {
  agentCommand,
  ASKED_TO_END,
  HALT_SIGNAL,
  launchInUnit,
} from '../../common/process/launch.ts';
import { s3VariablesOfAgent } from '../../backup/s3/environment.ts';
import type { AgentConfig } from '../../contract/home.ts';
import { volumeSpecOf } from '../../decide/group/on-volume.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { volumesOf } from '../../contract/volumes.ts';
import { writeDurably } from '../../system/durable.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { agentDir } from '../../system/home.ts';
import type { Control } from '../../common/control.ts';
import { readApplied } from '../../common/client/admin.ts';
import { askOwnAgent } from '../../common/client/joined.ts';
import {
  type Manager,
  runningManagers,
  systemctl,
  unitName,
} from '../../common/process/systemd.ts';
import { ENABLE_LINGER, loginFacts } from '../../system/linger.ts';
import { run } from '../../system/programs.ts';
import { renderUnit, type UnitFacts } from './systemd-unit.ts';
import { unitPath } from './unit-path.ts';
import { withGivenPath } from '../../system/paths/search-path.ts';
import { archivesOf } from '../../contract/repositories.ts';

export interface Unit {
  name: string;
  /** The path of the unit file; null if it was not written. */
  file: string | null;
  text: string;
}

/**
 * The variables that a unit passes to its agent. Every user can read them, so they are listed by
 * name, and none is a secret.
 */
const PASSED =
  /^(PATH|HOME|LANG|LANGUAGE|LC_.*|TZ|LD_LIBRARY_PATH|PGORBIT_BACKUPS|PGORBIT_S3_(CONFIG|(STS_|METADATA_)?ENDPOINT|REGION|STYLE|SSE|KMS_KEY_ID|(EXTRA_)?CA|CREDENTIALS|PROFILE|ROLE_ARN|WEB_IDENTITY_TOKEN_FILE)|AWS_(ROLE_ARN|(CONFIG|SHARED_CREDENTIALS|WEB_IDENTITY_TOKEN)_FILE))$/;

/** Generates a unit for each agent, and writes it unless `print` is set. Throws `permission`. */
export async function installServices(
  control: Control,
  agents: readonly AgentConfig[],
  options: { folder: string | undefined; print: boolean },
): Promise<Unit[]> {
  const root = process.getuid?.() === 0;
  const folder =
    options.folder ??
    (root ? '/etc/systemd/system' : join(control.env['HOME'] ?? homedir(), '.config/systemd/user'));
  if (Object.keys(control.env).some((name) => name.startsWith('PGORBIT_S3_') && !PASSED.test(name)))
    control.progress.warn(
      `the keys in PGORBIT_S3_* are left out, because every user can read a unit: put them into ${join(control.home, 's3.yaml')}`,
    );
  const units: Unit[] = [];
  for (const agent of agents) {
    const { cluster, host } = agent;
    const dir = agentDir(control.home, cluster, host);
    const owner = (await stat(dir)).uid;
    // The system's service manager runs the agent as the owner of the agent's folder, and sets HOME
    // for that user.
    const other = root && owner !== 0;
    const environment = Object.fromEntries(
      Object.entries({ ...withGivenPath(control.env), ...s3VariablesOfAgent(control.env) }).filter(
        (entry): entry is [string, string] =>
          entry[1] !== undefined && PASSED.test(entry[0]) && !(other && entry[0] === 'HOME'),
      ),
    );
    const spec = await specOf(control, agent);
    const settings = Object.values(spec?.groups ?? {}).flatMap((group) =>
      Object.entries(group.settings),
    );
    const { path, omitted } = await unitPath(environment['PATH'] ?? '', settings);
    if (omitted.length > 0)
      control.progress.note(`the PATH of ${host}'s unit leaves out ${omitted.join(', ')}`);
    const text = renderUnit({
      cluster,
      host,
      ...foldersOf(control.home, spec, host),
      environment: { ...environment, PATH: path },
      user: other ? String(owner) : null,
      logFile: join(dir, 'agent.log'),
      askedToEnd: ASKED_TO_END,
      haltSignal: HALT_SIGNAL,
      command: [...agentCommand({ home: control.home, cluster, host }), '--replace'],
      wantedBy: root ? 'multi-user.target' : 'default.target',
    });
    const name = unitName({ cluster, host });
    if (!options.print) await write(folder, name, text);
    units.push({ name, file: options.print ? null : join(folder, name), text });
  }
  return units;
}

/** The manager of this user's units. @throws `usage` if it does not run */
export async function ownManager(): Promise<Manager> {
  const manager = process.getuid?.() === 0 ? '--system' : '--user';
  if ((await runningManagers()).includes(manager)) return manager;
  throw manager === '--system'
    ? new PgorbitError('usage', '--now needs systemd, which does not run on this machine', {
        hint: 'run `pgorbit up` after each boot instead',
      })
    : new PgorbitError(
        'usage',
        '--now needs the systemd of this user, which this shell does not reach',
        {
          hint: 'log in as this user, without su or sudo, or let root install the unit',
        },
      );
}

/** Has systemd load and enable the written units, and waits until the agents run in them. */
export async function enableServices(
  { home, progress }: Control,
  manager: Manager,
  agents: readonly AgentConfig[],
): Promise<void> {
  if (manager === '--user' && (await loginFacts())?.lingers !== true)
    await run('loginctl', ['--no-ask-password', 'enable-linger']).catch(() =>
      progress.warn(
        `the units stop at your logout, and do not start at boot, until root runs \`${ENABLE_LINGER} ${process.getuid?.()}\``,
      ),
    );
  await systemctl(manager, 'daemon-reload');
  for (const { cluster, host } of agents) {
    const name = unitName({ cluster, host });
    progress.step(`enable and start ${name}`);
    await systemctl(manager, 'enable', name);
    await launchInUnit({ home, cluster, host }, { manager, name });
    progress.done();
  }
}

/** The folders that a host uses. Its servers must also start while an archive is away. */
function foldersOf(
  home: string,
  spec: ClusterSpec | null,
  host: string,
): Pick<UnitFacts, 'needs' | 'wants'> {
  const [needs, wants] = [new Set([home]), new Set<string>()];
  for (const group of Object.values(spec?.groups ?? {})) {
    const members = Object.values(group.members).filter((member) => member.host === host);
    for (const member of members) {
      const volume = volumeSpecOf(spec, group, member);
      const path = volume?.path ?? member.path;
      if (path !== null && !volume?.traits.hasMemberImages) needs.add(path);
    }
    for (const archive of archivesOf(group))
      if (archive.to.startsWith('/') && (archive.hosts?.includes(host) ?? members.length > 0))
        wants.add(archive.to);
  }
  for (const volume of volumesOf(spec)) if (volume.host === host) needs.add(volume.path);
  return { needs: [...needs], wants: [...wants] };
}

/** The cluster's spec from the agent, or else as this machine has last applied it. */
async function specOf(control: Control, agent: AgentConfig): Promise<ClusterSpec | null> {
  const spec =
    (await askOwnAgent(control, agent))?.document?.spec ??
    (await readApplied(control.home, agent.cluster))?.spec ??
    null;
  if (spec === null)
    control.progress.warn(
      `the unit of ${agent.host} does not wait for the mounts of volumes and archives, because its agent does not answer: run \`pgorbit up\`, and then this command again`,
    );
  return spec;
}

async function write(folder: string, name: string, text: string): Promise<void> {
  try {
    await mkdir(folder, { recursive: true });
    await writeDurably(join(folder, name), text, { mode: 0o644 });
  } catch (cause) {
    if (errnoOf(cause) !== 'EACCES' && errnoOf(cause) !== 'EROFS') throw cause;
    throw new PgorbitError('permission', `${join(folder, name)} may not be written by this user`, {
      hint: '`--folder` names another folder; `--print` prints the unit',
      cause,
    });
  }
}
