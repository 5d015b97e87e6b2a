/**
 * Generates the systemd unit of an agent: systemd.service(5), systemd.kill(5),
 * systemd.resource-control(5). Pure.
 */
import { AGENT_NICE } from '../../system/priority.ts';

export interface UnitFacts {
  cluster: string;
  host: string;
  /** The folders without whose file systems the agent must not start. */
  needs: readonly string[];
  /** The folders whose file systems are mounted first, but may fail to mount. */
  wants: readonly string[];
  /** The program and its arguments. */
  command: readonly string[];
  /** Environment variables in addition to those that systemd sets. */
  environment: Readonly<Record<string, string>>;
  /** The name or uid of the user that runs the agent, or null for the service manager's user. */
  user: string | null;
  logFile: string;
  /** The exit status of an agent that was asked to stop and must not be restarted. */
  askedToEnd: number;
  /** The signal on which the agent shuts its members down. */
  haltSignal: string;
  /** `default.target` is for the service manager of a user. */
  wantedBy: 'multi-user.target' | 'default.target';
}

const LONGEST_NAME = 255;
/** Waits until the main process catches SIGUSR2, which is bit 11 of this mask: proc(5). */
const AWAIT_HANDLER = `while [ "$MAINPID" ] && grep -qs '^SigCgt:.*[0-7]..$' /proc/$MAINPID/status; do sleep 0.1; done`;

export function renderUnit(facts: UnitFacts): string {
  const { cluster, host, needs, environment, user, logFile, askedToEnd, wantedBy } = facts;
  // WantsMountsFor= exists only since systemd 256. A mount unit that does not exist is ignored.
  const wanted = ['network-online.target', ...new Set(facts.wants.flatMap(mountUnitsFor))];
  // The shell opens the log, because systemd would do so as root, and another user could make it a
  // link. Descriptor 3 keeps the journal. Without its folder or its Node, the agent is not retried.
  const script = `[ -d "\${0%/*}" ] && [ -e "$1" ] || { echo "$0 or $1 is gone"; exit ${askedToEnd}; }; exec "$@" 3>&1 >>"$0" 2>&1`;
  const command = ['/bin/sh', '-c', script, logFile, ...facts.command];
  // A user's service manager may not have the privilege. The agent then uses what LimitNICE allows.
  const nice = wantedBy === 'multi-user.target' ? `Nice=${AGENT_NICE}\n` : '';
  return `[Unit]
Description=pgorbit agent of host ${specifiers(host)} in cluster ${specifiers(cluster)}
Wants=${wanted.join(' ')}
After=${wanted.join(' ')}
RequiresMountsFor=${needs.map(quoted).join(' ')}
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart=${command.map(argument).join(' ')}
${Object.entries(environment)
  .map(([name, value]) => `Environment=${quoted(`${name}=${value}`)}\n`)
  .join('')}${user === null ? '' : `User=${user}\n`}WorkingDirectory=/
StandardOutput=journal
SyslogIdentifier=pgorbit
Restart=always
RestartSec=1
RestartPreventExitStatus=${askedToEnd}
SuccessExitStatus=${askedToEnd}
# Only the agent gets the signals. When the unit or the machine stops, it hands over, and then
# shuts PostgreSQL down.
# PostgreSQL keeps running when the unit is restarted, or the agent crashes.
KillMode=process
KillSignal=${facts.haltSignal}
RestartKillSignal=SIGTERM
SendSIGKILL=no
# An agent that is still loading would die of the signal, and leave PostgreSQL running.
ExecStop=/bin/sh -c ${argument(AWAIT_HANDLER)}
TimeoutStopSec=150
# The agent makes a cgroup for each PostgreSQL.
Delegate=yes
LimitNOFILE=65536
TasksMax=infinity
# Under memory pressure the agent and the postmasters are not the first to go.
OOMScoreAdjust=-500
# The agent gets the processor before the queries in this unit. Its children do not inherit that.
${nice}LimitNICE=${AGENT_NICE}
CPUSchedulingPolicy=other
CPUSchedulingResetOnFork=yes

[Install]
WantedBy=${wantedBy}
`;
}

/** The names of the mount units that a folder may be on: systemd.unit(5), "String Escaping". */
function mountUnitsFor(folder: string): string[] {
  const hex = (text: string): string => Buffer.from(text).toString('hex').replace(/../g, '\\x$&');
  const parts = folder
    .split('/')
    .filter((part) => part !== '')
    .map((part) => part.replace(/[^A-Za-z0-9:_.]/gu, hex));
  return parts
    .map(
      (_, last) =>
        `${parts
          .slice(0, last + 1)
          .join('-')
          .replace(/^\./, hex)}.mount`,
    )
    .filter((name) => name.length <= LONGEST_NAME);
}

/** Escapes `%`, which begins a systemd specifier in most values. */
const specifiers = (text: string): string => text.replaceAll('%', '%%');

/** Quotes a value where it needs quotes: systemd.syntax(7), "Quoting". */
function quoted(text: string): string {
  const escaped = specifiers(text);
  return /^[A-Za-z0-9_@%+=:,./-]+$/.test(escaped)
    ? escaped
    : `"${escaped.replaceAll('\\', '\\\\').replaceAll('"', '\\"')}"`;
}

/** Quotes an argument of ExecStart, where `$` would begin a variable and is escaped too. */
const argument = (text: string): string => quoted(text).replaceAll('$', '$$$$');
