import type { Command, Define } from '../command.ts';
import { launchAgent } from '../../common/process/launch.ts';
import { checkHost } from '../../control/container/health.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { ENABLE_LINGER } from '../../system/linger.ts';
import { createLog } from '../../system/log.ts';
import { findAgents } from '../../control/machine/agents.ts';
import type { Context } from '../context.ts';
import { startAgents } from '../start-agents.ts';
import { warnOfLogout } from '../logout.ts';
import { readToken } from '../token.ts';
import { joinCluster } from '../../control/hosts/join.ts';
import { enableServices, installServices, ownManager } from '../../control/machine/service.ts';
import { hostPort } from '../../system/host-port.ts';

interface Options {
  home?: string;
  host?: string;
  join?: string;
  foreground?: boolean;
  background?: boolean;
  container?: boolean;
  check?: boolean;
}

export const define: Define = (command) => {
  command
    .option(
      '--join <token>',
      'join the cluster that issued the token, then run in the background; `-` reads the token from standard input, `@FILE` from a file',
    )
    .option('--foreground', 'with --join: run the agent in the foreground')
    .option('--background', 'start the agents of this machine, replace outdated ones, and return')
    .option(
      '--container',
      'be the main process of a container: join, run the agents, print the logs, and shut the members down at SIGTERM',
    )
    .option(
      '--check',
      'exit with 0 if the members and routers of this machine are working, and otherwise with 1',
    )
    .option('--home <folder>', 'use this folder instead of PGORBIT_HOME')
    .option('--host <name>', 'the host whose agent to run (default: the only one on this machine)');
  command.example(
    'pgorbit agent --join pgorbit-join-…\npgorbit agent --background\npgorbit agent --home /var/lib/pgorbit --cluster shop --host h1',
  );
  command.run<Options>(async (context, _operands, options) => {
    const home = options.home ?? context.home;
    refuseMixed(options);
    if (options.check === true) return check(context, home, options.host);
    if (options.container === true) {
      const { beMainProcess } = await import('../container.ts');
      return beMainProcess(context, home, options.join);
    }
    if (options.join !== undefined) return join(context, options.join, options.foreground === true);
    const agents = await findAgents(home, context.wantedCluster, options.host);
    if (options.background === true)
      return startAgents(context, agents, { home, only: options.host });
    const [only, ...more] = agents;
    if (only === undefined || more.length > 0)
      throw new PgorbitError('usage', `${home} has several agents`, {
        hint: `name one with --cluster and --host, or start all: \`pgorbit agent --background\`; they are: ${agents.map((one) => `${one.host} of ${one.cluster}`).join(', ')}`,
      });
    await run(context, home, only);
  });
  installService(command.sub('install-service', 'have systemd run the agents of this machine'));
};

const EXCLUDED = {
  container: ['background', 'check', 'host', 'cluster', 'timeout', 'json'],
  check: ['background', 'foreground', 'join'],
  now: ['print', 'folder'],
};

function refuseMixed(options: Options): void {
  for (const [name, others] of Object.entries(EXCLUDED)) {
    const other = others.find((one) => one in options);
    if (name in options && other !== undefined)
      throw new PgorbitError('usage', `--${name} can't be combined with --${other}`);
  }
}

async function check(context: Context, home: string, host: string | undefined): Promise<void> {
  // Container engines accept only the exit codes 0 and 1.
  const agents = await findAgents(home, context.wantedCluster, host).catch((cause: unknown) => {
    const { message, hint } = toReport(cause);
    throw new PgorbitError('operation-failed', message, { hint, cause });
  });
  for (const agent of agents) {
    await checkHost({ ...context, home }, agent);
    context.out.text(`Host ${agent.host} of cluster ${agent.cluster} is ready.\n`);
  }
  context.out.document({ ready: agents.map((one) => ({ cluster: one.cluster, host: one.host })) });
}

async function join(context: Context, token: string, foreground: boolean): Promise<void> {
  const { cluster, agent } = await joinCluster(context, await readToken(context, token));
  if (foreground) return run(context, context.home, { cluster, host: agent.host });
  context.progress.step('start the agent');
  const pid = await launchAgent({ home: context.home, cluster, host: agent.host });
  context.progress.done(`${agent.host} on ${hostPort(agent.address, agent.port)}`);
  await warnOfLogout(context);
  context.out.text(
    `This machine is host ${agent.host} of cluster ${cluster} now. \`pgorbit status\` shows the cluster, and \`pgorbit agent install-service --now\` starts its agent at every boot.\n`,
  );
  context.out.document({ cluster, ...agent, pid });
}

/** Runs the agent in this process until it is asked to stop. */
async function run(
  context: Context,
  home: string,
  { cluster, host }: { cluster: string; host: string },
): Promise<void> {
  context.watchdog.release();
  // The health check runs often, and should not load the whole agent.
  const { runAgent } = await import('../../agent/process/run.ts');
  const log = createLog({ fields: { host }, background: true });
  if ((await runAgent({ home, cluster, host, log })) === 1)
    throw new PgorbitError('agent-failed', `the agent of ${host} could not go on`, {
      hint: 'remove the cause that its last lines name, and start it again',
    });
}

function installService(command: Command): void {
  command
    .description('Have systemd run the agents of this machine: writes a unit for each.')
    .option('--now', 'also have systemd load, enable and start the units')
    .option('--print', 'print the units, and write nothing')
    .option(
      '--folder <folder>',
      'where the units are written (default: /etc/systemd/system, or ~/.config/systemd/user without root)',
    )
    .option('--host <name>', 'write only the unit of this host');
  command.example(
    'pgorbit agent install-service --print\nsudo pgorbit agent install-service --now',
  );
  command.run<{ now?: boolean; print?: boolean; folder?: string; host?: string }>(
    async (context, _operands, options) => {
      refuseMixed(options);
      const manager = options.now === true ? await ownManager() : null;
      const agents = await findAgents(context.home, context.wantedCluster, options.host);
      const print = options.print === true;
      const units = await installServices(context, agents, { folder: options.folder, print });
      if (print)
        for (const { name, text } of units)
          context.out.text(`${units.length > 1 ? `# ${name}\n` : ''}${text}`);
      else if (manager !== null) {
        await enableServices(context, manager, agents);
        for (const { name } of units)
          context.out.text(
            `The agent runs in ${name}. \`journalctl ${manager === '--user' ? '--user ' : ''}-u ${name}\` shows its events.\n`,
          );
      } else {
        const root = process.getuid?.() === 0;
        const systemctl = root ? 'systemctl' : 'systemctl --user';
        // Without lingering, a user's units neither start at boot nor survive a logout.
        const linger = root ? '' : `  ${ENABLE_LINGER}\n`;
        context.out.text(
          `${units.map((unit) => `Wrote ${unit.file}.\n`).join('')}Now run these commands once:\n\n${linger}  ${systemctl} daemon-reload\n  ${systemctl} enable --now ${units.map((unit) => unit.name).join(' ')}\n\nAn agent that runs already is replaced; its members keep running meanwhile.\n`,
        );
      }
      context.out.document({ units });
    },
  );
}
