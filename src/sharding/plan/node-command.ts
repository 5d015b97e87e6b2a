/**
 * Decides what CREATE NODE, ALTER NODE and DROP NODE do. The manifest defines the nodes, so they only
 * confirm those that exist, or promote a replica. Scripts for Postgres-XC thus continue to work. Pure.
 */
import { ClientError } from '../../wire/server.ts';
import { SqlText } from './sql-text.ts';
import type { ClusterCommand } from './syntax.ts';

/** The gtm, a datanode, a coordinator, or a member of a group. */
export interface KnownNode {
  name: string;
  /** The group that it is or belongs to; null for a coordinator. */
  group: string | null;
  /** Null unless it is a member. */
  role: string | null;
  /** Its address, and the name of its host if that is known. Empty if the address is unknown. */
  hosts: readonly string[];
  port: number | null;
}

export interface NodePlan {
  notices: string[];
  promote: { group: string; member: string } | null;
}

type Command = Extract<ClusterCommand, { kind: 'node' }>;

/** @throws ClientError whose hint names the command to use instead */
export function planNodeCommand(
  { action, name, options: text }: Command,
  nodes: readonly KnownNode[],
  datanodes: readonly string[],
): NodePlan {
  const options = readOptions(text);
  const useInstead = (what: string, command: string): ClientError =>
    new ClientError('0A000', `${action} NODE cannot ${what}`, {
      hint: `Run "pgorbit ${command}".`,
    });
  const isCoordinator = options.get('type')?.toLowerCase() === 'coordinator';
  const meant = isCoordinator ? undefined : datanodeOf(options.get('content'), datanodes);
  const named = nodes.filter((one) => one.name === name);
  const node = named.find(({ group }) => group === meant) ?? named[0];
  if (node === undefined) {
    if (action !== 'CREATE') throw new ClientError('42704', `node "${name}" does not exist`);
    const kind = isCoordinator ? 'coordinator' : meant ? `replica --group ${meant}` : 'datanode';
    throw useInstead('start a new node', `add ${kind} --name ${name}`);
  }
  if (action === 'DROP') throw useInstead('remove a node', `remove ${name}`);

  const notices = differences(node, options, meant);
  if (!options.has('promote') || /^(?:false|off|0)$/i.test(options.get('promote')!))
    return { notices, promote: null };
  const { group, role } = node;
  if (group === null) throw new ClientError('42809', `coordinator "${name}" cannot be promoted`);
  if (named.length > 1 && group !== meant && role !== null)
    throw useInstead('tell which member is meant', `switchover --to GROUP/${name}`);
  if (action === 'ALTER' && (role === 'replica' || role === 'primary'))
    return { notices, promote: { group, member: name } };
  const hasReplica = nodes.some((one) => one.group === group && one.role === 'replica');
  throw useInstead(
    `promote "${name}"`,
    `${hasReplica ? 'switchover' : 'add replica'} --group ${group}`,
  );
}

/** Reads `WITH (name = value, name)`. An option without a value has the value ''. */
function readOptions(text: string): Map<string, string> {
  const sql = new SqlText(text);
  const open = sql.find(0, '(');
  return new Map(
    (sql.word(open) === '(' ? sql.list(open) : []).map((item) => {
      const option = new SqlText(item);
      const value = option.slice(option.word(1) === '=' ? 2 : 1);
      return [option.word(0), value.replace(/^(['"])(.*)\1$/s, '$2')];
    }),
  );
}

/** A datanode and its standbys have the same content: N is dnN, or else the Nth datanode. */
function datanodeOf(content: string | undefined, datanodes: readonly string[]): string | undefined {
  return datanodes.some((name) => /^dn\d+$/.test(name))
    ? datanodes.find((name) => name === `dn${content}`)
    : datanodes[Number(content) - 1];
}

function differences(
  { name, group, role, hosts, port }: KnownNode,
  options: ReadonlyMap<string, string>,
  meant: string | undefined,
): string[] {
  const plain = (host: string): string =>
    host.toLowerCase().replace(/^(?:localhost|::1)$/, '127.0.0.1');
  const [host, wantedPort] = [options.get('host'), options.get('port')];
  const notices: string[] = [];
  if (host !== undefined && hosts.length > 0 && !hosts.map(plain).includes(plain(host)))
    notices.push(`node "${name}" stays on host ${hosts[0]}, not ${host}`);
  if (wantedPort !== undefined && port !== null && Number(wantedPort) !== port)
    notices.push(`node "${name}" stays on port ${port}, not ${wantedPort}`);
  if (role !== null && meant !== undefined && meant !== group)
    notices.push(`node "${name}" stays a member of ${group}, not ${meant}`);
  return notices;
}
