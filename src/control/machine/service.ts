/** Installs systemd units for the agents of this machine. */
import { mkdir, stat } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { agentCommand, agentEnv } from '../../agent/process/launch.ts';
import { ASKED_TO_END } from '../../agent/process/run.ts';
import { writeDurably } from '../../system/durable.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { agentDir } from '../../system/home.ts';
import type { Control } from '../control.ts';
import { renderUnit, unitName } from './systemd-unit.ts';

export interface Unit {
  name: string;
  /** The path of the unit file; null if it was not written. */
  file: string | null;
  text: string;
}

/** Variables that systemd sets itself, or that a service does not need. */
const LEFT_OUT = [
  'SHELL',
  'USER',
  'LOGNAME',
  'TMPDIR',
  'PGORBIT_HOME',
  'PGORBIT_CLUSTER',
  'PGORBIT_DEBUG',
  'PGORBIT_LOCAL_ADDRESSES',
];

/** Generates a unit for each agent, and writes it unless `print` is set. Throws `permission`. */
export async function installServices(
  control: Control,
  agents: readonly { cluster: string; host: string }[],
  options: { folder: string | undefined; print: boolean },
): Promise<Unit[]> {
  const root = process.getuid?.() === 0;
  const folder =
    options.folder ??
    (root ? '/etc/systemd/system' : join(control.env['HOME'] ?? homedir(), '.config/systemd/user'));
  const units: Unit[] = [];
  for (const { cluster, host } of agents) {
    const dir = agentDir(control.home, cluster, host);
    const owner = (await stat(dir)).uid;
    // The system's service manager runs the agent as the owner of the agent's folder, and sets HOME
    // for that user.
    const other = root && owner !== 0;
    const left = other ? [...LEFT_OUT, 'HOME'] : LEFT_OUT;
    const environment = Object.fromEntries(
      Object.entries(agentEnv(control.env)).filter(
        (entry): entry is [string, string] => entry[1] !== undefined && !left.includes(entry[0]),
      ),
    );
    const text = renderUnit({
      cluster,
      host,
      home: control.home,
      environment,
      user: other ? String(owner) : null,
      logFile: join(dir, 'agent.log'),
      askedToEnd: ASKED_TO_END,
      command: [...agentCommand({ home: control.home, cluster, host }), '--replace'],
      wantedBy: root ? 'multi-user.target' : 'default.target',
    });
    const name = unitName({ cluster, host });
    if (!options.print) await write(folder, name, text);
    units.push({ name, file: options.print ? null : join(folder, name), text });
  }
  return units;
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
