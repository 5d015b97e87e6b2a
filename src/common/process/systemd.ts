/** Finds, starts and removes the systemd unit of an agent. */
import { join } from 'node:path';
import { exists } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { rm } from '../../system/paths/fs.ts';
import { run } from '../../system/programs.ts';

export type Manager = '--system' | '--user';

export interface AgentName {
  home: string;
  cluster: string;
  host: string;
}

export interface LoadedUnit {
  manager: Manager;
  name: string;
  file: string;
  /** ExecStart, as `systemctl show` prints it. */
  command: string;
}

/** A start waits for a stop that is under way, which the unit limits to 150 s. */
const TIMEOUT_MS = 180_000;

export const unitName = ({ cluster, host }: Omit<AgentName, 'home'>): string =>
  `pgorbit-${cluster}-${host}.service`;

/** @throws `operation-failed` with what systemctl has said */
export async function systemctl(manager: Manager, ...args: string[]): Promise<string> {
  try {
    const options = { timeout: TIMEOUT_MS };
    return (await run('systemctl', [manager, '--no-ask-password', ...args], options)).stdout;
  } catch (cause) {
    const { stderr, message } = cause as Error & { stderr?: string };
    throw new PgorbitError(
      'operation-failed',
      `\`systemctl ${args.join(' ')}\` has failed: ${stderr?.trim() || message}`,
      { hint: `see \`journalctl ${manager} -e\``, cause },
    );
  }
}

/** The service managers that run for this user: sd_booted(3). */
export async function runningManagers(): Promise<Manager[]> {
  const runtime = process.env['XDG_RUNTIME_DIR'];
  const has = (path: string): Promise<boolean> => exists(path).catch(() => false);
  const managers: Manager[] = (await has('/run/systemd/system')) ? ['--system'] : [];
  if (runtime && (await has(join(runtime, 'systemd/private')))) managers.push('--user');
  return managers;
}

/** Null if the agent has no unit. One of the same name may belong to another PGORBIT_HOME. */
export async function findUnit(agent: AgentName): Promise<LoadedUnit | null> {
  const name = unitName(agent);
  const own = ` --home ${agent.home.replaceAll('$', '$$$$')} --cluster ${agent.cluster} `;
  for (const manager of await runningManagers()) {
    const shown = await systemctl(manager, 'show', '-pExecStart,FragmentPath', name).catch(
      () => '',
    );
    const command = /^ExecStart=(.*)/m.exec(shown)?.[1] ?? '';
    const file = /^FragmentPath=(.+)/m.exec(shown)?.[1];
    if (file !== undefined && command.includes(own)) return { manager, name, file, command };
  }
  return null;
}

export const mayControl = ({ manager }: LoadedUnit): boolean =>
  manager === '--user' || process.getuid?.() === 0;

/** @returns the ID of the unit's main process, or 0 if it has none */
export async function startUnit({
  manager,
  name,
}: Pick<LoadedUnit, 'manager' | 'name'>): Promise<number> {
  await systemctl(manager, 'start', name);
  return Number(await systemctl(manager, 'show', '--value', '-pMainPID', name));
}

/**
 * Disables and deletes the unit of an agent that will not run again.
 * @param by an agent must have exited before systemd forgets how its unit is stopped
 * @throws `permission`, `operation-failed`
 */
export async function removeUnit(agent: AgentName, by: 'command' | 'agent'): Promise<void> {
  const unit = await findUnit(agent);
  if (unit === null) return;
  const { manager, name, file } = unit;
  if (!mayControl(unit))
    throw new PgorbitError('permission', `only root can disable and delete ${file}`);
  if (by === 'command') await systemctl(manager, 'stop', name);
  await systemctl(manager, 'disable', '--no-reload', name);
  await rm(file, { force: true });
  if (by === 'command') return void (await systemctl(manager, 'daemon-reload'));
  const afterExit = `while kill -0 ${process.pid} 2>/dev/null; do sleep 1; done`;
  const script = `${afterExit}; systemctl ${manager} daemon-reload`;
  await run('systemd-run', [manager, '--collect', '/bin/sh', '-c', script], {
    timeout: TIMEOUT_MS,
  });
}
