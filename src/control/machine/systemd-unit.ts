/**
 * Generates the systemd unit of an agent: systemd.service(5), systemd.kill(5),
 * systemd.resource-control(5). Pure.
 */

export interface UnitFacts {
  cluster: string;
  host: string;
  home: string;
  /** The program and its arguments. */
  command: readonly string[];
  /** Environment variables in addition to those that systemd sets. */
  environment: Readonly<Record<string, string>>;
  /** The name or uid of the user that runs the agent, or null for the service manager's user. */
  user: string | null;
  logFile: string;
  /** The exit status of an agent that was asked to stop and must not be restarted. */
  askedToEnd: number;
  /** `default.target` is for the service manager of a user. */
  wantedBy: 'multi-user.target' | 'default.target';
}

export const unitName = ({ cluster, host }: { cluster: string; host: string }): string =>
  `pgorbit-${cluster}-${host}.service`;

export function renderUnit(facts: UnitFacts): string {
  const { cluster, host, home, command, environment, user, logFile, askedToEnd, wantedBy } = facts;
  return `[Unit]
Description=pgorbit agent of host ${specifiers(host)} in cluster ${specifiers(cluster)}
Wants=network-online.target
After=network-online.target
RequiresMountsFor=${quoted(home)}
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart=${command.map(argument).join(' ')}
${Object.entries(environment)
  .map(([name, value]) => `Environment=${quoted(`${name}=${value}`)}\n`)
  .join('')}${user === null ? '' : `User=${user}\n`}WorkingDirectory=/
StandardOutput=append:${specifiers(logFile)}
StandardError=append:${specifiers(logFile)}
Restart=always
RestartSec=1
RestartPreventExitStatus=${askedToEnd}
SuccessExitStatus=${askedToEnd}
# PostgreSQL outlives its agent: only the agent itself is stopped with the unit.
KillMode=process
SendSIGKILL=no
TimeoutStopSec=60
# The agent makes a cgroup for each PostgreSQL.
Delegate=yes
LimitNOFILE=65536
TasksMax=infinity
# Under memory pressure the agent is not the first to go.
OOMScoreAdjust=-500

[Install]
WantedBy=${wantedBy}
`;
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
