/**
 * Refuses settings that PostgreSQL accepts, and with which no client could log in. Only what has
 * changed is checked, so that nothing here keeps a cluster from starting or from being repaired.
 */
import { tokensOfRule } from '../../engine/access-rules.ts';
import { describeBuild } from '../../engine/builds/describe.ts';
import { METHODS } from '../../engine/builds/needs.ts';
import type { Engine } from '../../engine/find.ts';
import { isOff } from '../../engine/settings.ts';
import { connectionsForClients } from '../../manifest/connections.ts';
import { nodesOf } from '../../model/declared.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { TRIED, tryLogin, type Settings } from './trial-login.ts';

const UNIT_MS: Record<string, number> = {
  us: 0.001,
  '': 1,
  ms: 1,
  s: 1e3,
  min: 6e4,
  h: 36e5,
  d: 864e5,
};

function millisecondsOf(value: string): number {
  const [, number, unit = ''] = /^\s*(.*?)\s*(us|ms|s|min|h|d)?\s*$/.exec(value) ?? [];
  return Math.round(Number(number) * UNIT_MS[unit]!);
}

const shorterThan =
  (ms: number) =>
  (value: string): boolean =>
    millisecondsOf(value) > 0 && millisecondsOf(value) < ms;
const TOO_SHORT =
  'sessions could hardly run a statement (a number without a unit means milliseconds)';

/** What a trial on an idle server would not show reliably. */
const RULES: readonly [names: RegExp, locksOut: (value: string) => boolean, why: string][] = [
  [/^(statement|transaction)_timeout$/, shorterThan(10), TOO_SHORT],
  [/^idle_session_timeout$/, shorterThan(100), TOO_SHORT],
  [/^(pre|post)_auth_delay$/, (value) => millisecondsOf(value) > 0, 'logins would time out'],
  [/^db_user_namespace$/, (value) => !isOff(value), 'no role would be found by its name'],
  [
    /^unix_socket_permissions$/,
    (value) => ((/^0\d/.test(value) ? Number.parseInt(value, 8) : Number(value)) & 0o200) === 0,
    'not even its owner could use the socket (an octal number begins with 0)',
  ],
];

const refusal = (what: string, whom: string, why: string): PgorbitError =>
  new PgorbitError('setting-refused', `${what} would lock out ${whom}: ${why}`, {
    hint: 'correct the value, or install a library or file that it names on every host; `pgorbit set name=` removes a setting',
  });

/** The settings with which the clients of a group log in, by who they are. */
function loginsOf(group: GroupSpec | undefined): Map<string, Settings> {
  if (group === undefined) return new Map();
  const { name, settings, roles = [] } = group;
  return new Map([
    [`the clients of group ${name}`, settings],
    ...roles.map((role) => [`role ${role.name}`, { ...settings, ...role.settings }] as const),
  ]);
}

const runsOn = (hosts: readonly string[], spec: ClusterSpec, group: GroupSpec): boolean =>
  nodesOf(group).some((node) =>
    Object.values(spec.groups[node]!.members).some(
      ({ host, role }) => role !== 'logger' && hosts.includes(host),
    ),
  );

/** A server with such a rule would not start. */
async function refuseMissingMethod(engine: Engine, rule: string): Promise<void> {
  const fields = tokensOfRule(rule);
  if ('message' in fields) return;
  const method = fields.findLast(([first]) => !first!.text.includes('='))?.[0]!.text ?? '';
  const feature = Object.hasOwn(METHODS, method) ? METHODS[method] : undefined;
  if (feature !== undefined && !(await describeBuild(engine)).features.includes(feature))
    throw new PgorbitError(
      'setting-refused',
      `a rule of pg_hba has the method ${method}, but PostgreSQL ${engine.version} in ${engine.bin} was built without it`,
      { hint: '`pgorbit engine ls` shows the builds and their features' },
    );
}

/**
 * @param hosts those that run `engine`
 * @throws `setting-refused`
 */
export async function refuseLockouts(
  engine: Engine,
  hosts: readonly string[],
  before: ClusterSpec | null,
  after: ClusterSpec,
): Promise<void> {
  const passed = new Set<string>();
  for (const group of Object.values(after.groups).filter((one) => runsOn(hosts, after, one))) {
    const old = before?.groups[group.name];
    const room = connectionsForClients(after, group);
    if (room < 1 && (old === undefined || room < connectionsForClients(before!, old)))
      throw new PgorbitError(
        'setting-refused',
        `max_connections would lock out the clients of group ${group.name}: all connections would be reserved, or pgorbit's own`,
        { hint: `raise it by at least ${1 - room}, or reserve fewer connections` },
      );
    const isNewHere = old === undefined || !runsOn(hosts, before!, old);
    for (const rule of group.hba ?? [])
      if (isNewHere || !old.hba?.includes(rule)) await refuseMissingMethod(engine, rule);
    const formerLogins = loginsOf(old);
    for (const [whom, settings] of loginsOf(group)) {
      const former = formerLogins.get(whom) ?? old?.settings ?? {};
      const changed = Object.keys({ ...former, ...settings }).filter(
        (name) => former[name] !== settings[name],
      );
      for (const name of changed.filter((one) => one in settings))
        for (const [names, locksOut, why] of RULES)
          if (names.test(name) && locksOut(settings[name]!))
            throw refusal(`${name} = ${settings[name]}`, whom, why);
      const isDue = isNewHere || changed.some((name) => TRIED.test(name) || /_librar/.test(name));
      const tried = Object.entries(settings).filter(
        ([name, value]) => TRIED.test(name) && value !== '',
      );
      const key = JSON.stringify([
        tried,
        settings['shared_preload_libraries'],
        settings['dynamic_library_path'],
      ]);
      if (!isDue || tried.length === 0 || passed.has(key)) continue;
      const names = tried.map(([name]) => name).join(', ');
      const why = await tryLogin(engine, settings).catch((cause: unknown) => {
        throw new PgorbitError(
          'operation-failed',
          `no temporary server could try ${names}: ${toReport(cause).message}`,
          {
            hint: 'it needs 40 MB in the folder for temporary files (TMPDIR)',
            cause,
          },
        );
      });
      if (why !== null) throw refusal(names, whom, why);
      passed.add(key);
    }
  }
}
