/** Asks the agents what the clients of their members and routers are doing. */
import { proxiesOf } from '../../contract/proxies.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import { Interrupted, type Control } from '../../common/control.ts';
import { isUnheard } from '../../decide/cluster/health.ts';
import { chooseMember, groupAmong } from '../../decide/cluster/names.ts';
import { isYoung, sessionsOf, type Aim, type SeenRouter } from '../../decide/top/sessions.ts';
import { summaryOf } from '../../decide/top/summary.ts';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import type { ServerSessions, StatementOrder, TopDocument } from '../../model/top.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { printable } from '../../system/printable.ts';
import { readStatus } from '../observe/status.ts';

export interface TopWish {
  group?: string | undefined;
  member?: string | undefined;
  database?: string | undefined;
  /** Without it, only the sessions are read. */
  order?: StatementOrder;
}

const FIELDS = { total: 'totalMs', mean: 'meanMs', calls: 'calls', rows: 'rows' } as const;
export const LIMITS = { timeoutMs: 30_000, connectMs: 5_000 };

/** A gtm stands for its datanodes, too. */
export const withDatanodes = ({ name, sharding }: GroupStatus): string[] => [
  name,
  ...(sharding?.datanodes ?? []),
];

const mayServe = ({ role, pid, state }: MemberStatus): boolean =>
  role !== 'logger' && (pid !== null || state === 'unknown');

type Place = { group: string; member: string | null };

/** Throws `usage`, `no-such-group` or `no-such-member`. */
function scopeOf(groups: readonly GroupStatus[], wish: TopWish): (place: Place) => boolean {
  const names = wish.group === undefined ? null : withDatanodes(groupAmong(groups, wish.group));
  const isNamed = (name: string): boolean => names?.includes(name) ?? true;
  if (wish.member === undefined) return ({ group }) => isNamed(group);
  const among = groups.filter(({ name }) => isNamed(name));
  const { group, member } = chooseMember(among, wish.member);
  if (!mayServe(member))
    throw new PgorbitError('usage', `${member.name} runs no PostgreSQL, so it has no sessions`, {
      hint: '`pgorbit status` shows the roles and states of the members',
    });
  return (place) => place.group === group.name && place.member === member.name;
}

/** What does not answer is listed in `problems`. Throws if no server does. */
export async function lookAtTop(
  control: Control,
  cluster: Cluster,
  wish: TopWish,
): Promise<{ top: TopDocument; aims: Map<string, Aim> }> {
  const { order, database } = wish;
  const status = await readStatus(control, cluster);
  const { groups } = status;
  const isWanted = scopeOf(groups, wish);
  const options = { ...LIMITS, signal: control.signal };
  cluster.learn(status.agents);

  const problems = new Map<string, TopDocument['problems'][number]>();
  const ask = async <T>(subject: string, host: string, call: () => Promise<T>): Promise<T[]> => {
    try {
      if (isUnheard(status, host))
        throw new PgorbitError('agent-unreachable', `the agent of ${host} does not answer`, {
          hint: 'see `pgorbit status`',
        });
      return [await call()];
    } catch (error) {
      if (control.signal.aborted) throw new Interrupted();
      problems.set(subject, { subject, ...toReport(error) });
      return [];
    }
  };
  const pathOf = (group: string, name: string): string =>
    groups.length > 1 ? `${group}/${name}` : name;
  // A status without a leading agent lists no routers.
  const doubtful = new Set(groups.filter(({ term }) => term === 0).map(({ name }) => name));
  if (doubtful.size > 0)
    problems.set('', { subject: 'routers', code: 'agent-unreachable', message: 'no agent leads' });

  const askRouters = async (what: { clients?: 'true' }): Promise<SeenRouter[]> => {
    const asked = groups.flatMap((group) =>
      proxiesOf({ ...group, pgbouncers: [] }).map(async ({ id: router, label: via, host }) => {
        if (problems.has(pathOf(group.name, via))) return [];
        const answers = await ask(pathOf(group.name, via), host, () =>
          cluster.callHost(host, 'GET /v1/top/router', { router, ...what }, options),
        );
        if (answers.length === 0) for (const one of withDatanodes(group)) doubtful.add(one);
        return answers.map(({ look }) => ({ ...look, host, group: group.name, router, via }));
      }),
    );
    return (await Promise.all(asked)).flat();
  };

  const began = performance.now();
  const routers = await askRouters({ clients: 'true' });
  const asked = groups.flatMap(({ name: group, members, primary }) => {
    const running = members.filter(mayServe);
    const wanted = running.filter(({ name }) => isWanted({ group, member: name }));
    const measured = wanted.find(({ name }) => name === primary) ?? wanted[0];
    return running.map((one) =>
      ask(pathOf(group, one.name), one.host, async () => {
        const place = { group, member: one.name };
        const request = {
          ...place,
          ...(order && { order }),
          ...(database !== undefined && { database }),
          ...(order && one === measured && { sizes: 'true' as const }),
        };
        const { look } = await cluster.callHost(one.host, 'GET /v1/top/member', request, options);
        return {
          ...place,
          host: one.host,
          ...look,
          ...(JSON.parse(look.sessions) as ServerSessions),
        };
      }),
    );
  });
  const servers = (await Promise.all(asked)).flat();
  const tookMs = performance.now() - began;
  const shown = servers.filter(isWanted);
  if (shown.length === 0) throw noAnswer([...problems.values()].at(-1));
  const isMoving = servers.some(({ processes }) => processes.some((one) => isYoung(one, tookMs)));
  const later = isMoving ? (await askRouters({})).flatMap(({ processes }) => processes) : [];
  const { sessions, aims } = sessionsOf({ routers, servers, tookMs, later, doubtful });

  const databases = shown.flatMap(({ group, databases: all }) =>
    all.map((one) => ({ group, ...one })),
  );
  requireDatabase(databases, database);
  const field = FIELDS[order ?? 'total'];
  const top: TopDocument = {
    cluster: status.cluster,
    time: new Date().toISOString(),
    ...summaryOf(
      sessions,
      (one) =>
        (isWanted(one) || one.processes.some(isWanted)) &&
        (database === undefined || one.database === database),
    ),
    statements: shown
      .flatMap(({ group, member, statements }) =>
        (statements ?? []).map((one) => ({ group, member, ...one })),
      )
      .sort((a, b) => b[field] - a[field]),
    statementsOff: shown
      .filter(({ statements }) => statements === null)
      .map(({ group, member }) => `${group}/${member}`),
    databases: databases
      .filter(({ name }) => name === (database ?? name))
      .sort((a, b) => (b.bytes ?? 0) - (a.bytes ?? 0)),
    problems: [
      ...problems.values(),
      ...shown.flatMap(({ group, member, statementsError: error }) =>
        error ? { subject: `pg_stat_statements@${pathOf(group, member)}`, ...error } : [],
      ),
    ],
  };
  return { top, aims };
}

const noAnswer = (problem: TopDocument['problems'][number] | undefined): PgorbitError =>
  new PgorbitError(
    problem?.code ?? 'operation-failed',
    `the sessions can't be read: ${problem?.message ?? 'no server runs'}`,
    { hint: problem?.hint ?? 'see `pgorbit status`' },
  );

function requireDatabase(databases: readonly { name: string }[], wanted: string | undefined): void {
  const names = new Set(databases.map(({ name }) => name));
  if (wanted !== undefined && names.size > 0 && !names.has(wanted))
    throw new PgorbitError('usage', `there is no database ${JSON.stringify(wanted)}`, {
      hint: `the databases are: ${printable([...names].join(', '))}`,
    });
}
