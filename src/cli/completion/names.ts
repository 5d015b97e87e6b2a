/** Asks a cluster for the names of its members, branches and so on. */
import { proxiesOf } from '../../contract/proxies.ts';
import { fetchLogins } from '../../common/client/access.ts';
import { listAgents, listClusters } from '../../common/client/admin.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { withClusterToRead } from '../../control/observe/host-view.ts';
import { clientGroups } from '../../decide/cluster/names.ts';
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import type { Candidate } from './expected.ts';
import type { Kind } from './values.ts';
import { GROUP_KEYS } from '../../model/spec.ts';

interface Source {
  control: Control;
  cluster: Cluster;
  status: StatusDocument;
  /** That of `--group`, or all. */
  groups: GroupStatus[];
}

const named = (all: readonly { name?: string }[]): Candidate[] =>
  all.flatMap(({ name }) => (name === undefined ? [] : { value: name }));

function members({ status, groups }: Source, wanted?: string): Candidate[] {
  const all = status.groups.flatMap((group) => group.members.map(({ name }) => name));
  return groups.flatMap((group) =>
    group.members
      .filter(({ role }) => role === (wanted ?? role))
      .map(({ name, role, host }) => ({
        value: all.indexOf(name) === all.lastIndexOf(name) ? name : `${group.name}/${name}`,
        about: `${role} on ${host}`,
      })),
  );
}

async function query({ control, cluster, groups }: Source, text: string): Promise<Candidate[]> {
  const server = clientGroups(groups)[0]?.members.find(
    ({ role, state }) => role !== 'logger' && (state === 'running' || state === 'streaming'),
  );
  if (server === undefined) return [];
  const [{ inSession, SqlSession }, { agent }] = await Promise.all([
    import('../../engine/sql.ts'),
    fetchLogins(control, cluster),
  ]);
  return inSession(new SqlSession({ host: server.address, port: server.port, ...agent }), (sql) =>
    sql.query<Candidate>(text),
  );
}

const LOOK_UP: Record<
  Exclude<Kind, 'cluster'>,
  (source: Source) => Candidate[] | Promise<Candidate[]>
> = {
  group: ({ status }) => named(status.groups),
  host: async ({ cluster }) =>
    Object.keys((await cluster.document()).spec.hosts).map((value) => ({ value })),
  volume: ({ status }) => named(status.volumes),
  member: (source) => members(source),
  replica: (source) => members(source, 'replica'),
  standby: (source) => members(source, 'standby'),
  datanode: ({ groups }) =>
    groups.flatMap(({ sharding }) => sharding?.datanodes ?? []).map((value) => ({ value })),
  coordinator: ({ groups }) => named(groups.flatMap(({ routers }) => routers)),
  router: ({ groups }) =>
    groups
      .flatMap((group) => (group.sharding ? [] : proxiesOf(group)))
      .map(({ label }) => ({ value: label })),
  branch: async ({ cluster }) => named((await cluster.call('GET /v1/branches', {})).branches),
  token: async ({ cluster }) => named((await cluster.call('GET /v1/console/tokens', {})).tokens),
  operation: async ({ cluster }) =>
    (await cluster.call('GET /v1/operations', {})).operations.map(({ id, kind }) => ({
      value: id,
      about: kind,
    })),
  database: (source) =>
    query(source, 'select datname as value from pg_database where not datistemplate'),
  role: (source) =>
    query(
      source,
      "select rolname as value from pg_roles where rolcanlogin and rolname !~ '^pgorbit_'",
    ),
  setting: async (source) => [
    ...GROUP_KEYS.map((key) => ({ value: `${key}=` })),
    ...(await query(
      source,
      "select lower(name) || '=' as value from pg_settings where context <> 'internal'",
    )),
  ],
};

/** Throws if there is no cluster, or if it does not answer. */
export async function namesOf(
  control: Control,
  kinds: readonly Kind[],
  group: string | undefined,
): Promise<Candidate[]> {
  const inside = kinds.filter((kind) => kind !== 'cluster');
  if (inside.length === 0) {
    const joined = (await listAgents(control.home)).map(({ cluster }) => cluster);
    return [...(await listClusters(control.home)), ...joined].map((value) => ({ value }));
  }
  return withClusterToRead(control, async (cluster) => {
    const status = await cluster.status();
    const groups = status.groups.filter(({ name }) => name === (group ?? name));
    const source = { control, cluster, status, groups };
    return (await Promise.all(inside.map(async (kind) => LOOK_UP[kind](source)))).flat();
  });
}
