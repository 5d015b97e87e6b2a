/**
 * The cluster into which faults are injected. It is created as a user would: `up` runs on the first
 * host, the other hosts join with tokens, and an operator logs in from another machine.
 */
import { stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { CallName, Calls } from '../src/common/api/calls.ts';
import { readIdentity } from '../src/common/identity/files.ts';
import { RpcClient } from '../src/common/rpc/client.ts';
import { quoteIdent } from '../src/engine/quote.ts';
import type { GroupStatus, MemberStatus, StatusDocument } from '../src/model/api.ts';
import { adminDir, memberDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import type { TestCeph } from '../test/ceph/ceph.ts';
import { connectTo, drop } from '../test/support/connect.ts';
import type { Ended } from '../test/support/program.ts';
import { startCeph } from './ceph.ts';
import type { Place } from './clients/protocol.ts';
import { onThisComputer } from './computer.ts';
import type { Holdings } from './discarded.ts';
import { ChaosHost, describeEnd } from './host.ts';
import { upAndJoin } from './machines/join.ts';
import type { Lab } from './machines/lab.ts';
import type { SessionOptions } from './session.ts';
import {
  AGENT_PORT,
  CLUSTER,
  commitsByQuorum,
  DATABASES,
  manifestOf,
  OPS,
  STORAGE,
  STORED_AT,
  topologyOf,
  type Topology,
} from './topologies.ts';

const LOOK_MS = 250;
const CALL_MS = 2_000;

/** How clients reach the cluster. */
export interface Places {
  /** The members with data, by address. */
  remote: Place[];
  /** The same members, through the sockets on their hosts. */
  local: Place[];
  /** The ports of the routers for reading and writing. */
  routers: Place[];
  pgbouncers: Place[];
}

export const routerOf = (host: string): string => `the router of ${host}`;
export const pgBouncerOf = (host: string): string => `the PgBouncer of ${host}`;

export class ChaosCluster {
  readonly lab: Lab;
  readonly topology: Topology;
  readonly hosts: readonly ChaosHost[];
  /** Null until up(), and with other storage. */
  ceph: TestCeph | null = null;
  readonly #order: SessionOptions;
  #agents: RpcClient[] = [];

  /** Prepares the hosts. The caller must run on the switch of the lab. */
  static async open(lab: Lab, order: SessionOptions): Promise<ChaosCluster> {
    const hosts: ChaosHost[] = [];
    for (const name of topologyOf(order.topology).hosts)
      hosts.push(
        new ChaosHost(
          order.shared === null
            ? lab.machine(name)
            : await onThisComputer(order.shared.folder, lab.client(name)),
        ),
      );
    return new ChaosCluster(lab, order, hosts);
  }

  private constructor(lab: Lab, order: SessionOptions, hosts: readonly ChaosHost[]) {
    this.lab = lab;
    this.topology = topologyOf(order.topology);
    this.hosts = hosts;
    this.#order = order;
  }

  /** @throws Error with the output of the CLI */
  async up(): Promise<void> {
    const { topology, hosts } = this;
    const { version, shared, driver } = this.#order;
    const addresses = Object.fromEntries(
      hosts.map((host) => [host.name, topology.names ? host.machine.hostname : host.address]),
    );
    const manifest = join(this.lab.shared, 'manifest.yaml');
    const stored = { host: STORAGE, path: STORED_AT, size: '2GB', driver };
    if (topology.storage === 'ceph') this.ceph = await startCeph(this.lab);
    const onCeph = this.ceph && { ceph: this.ceph.pool, size: '2GB' };
    const volume = topology.storage === 'network' ? stored : (shared?.volume ?? onCeph);
    await writeFile(manifest, manifestOf({ topology, version, addresses, volume }));
    await upAndJoin(Object.fromEntries(hosts.map((host) => [host.name, host.computer])), manifest);

    const invited = await this.host('h1').cli('host', 'admin-token', '--json');
    if (invited.code !== 0) throw new Error(`pgorbit host admin-token ${describeEnd(invited)}`);
    const login = await this.cli('login', (JSON.parse(invited.stdout) as { token: string }).token);
    if (login.code !== 0) throw new Error(`pgorbit login ${describeEnd(login)}`);
    const identity = await readIdentity(adminDir(this.lab.machine(OPS).outerHome, CLUSTER));
    this.#agents = hosts.map(
      ({ name, address }) => new RpcClient({ host: name, address, port: AGENT_PORT }, identity),
    );
    const late = (await this.status()).agents.find(({ voter }) => !voter);
    if (late !== undefined) throw new Error(`pgorbit up has ended before ${late.host} had a vote`);
    if (topology.pgbouncer) await this.#createDatabases();
  }

  async #createDatabases(): Promise<void> {
    const client = await connectTo((await this.places()).remote[0]!);
    try {
      for (const name of DATABASES)
        await client.query(`create database ${quoteIdent(name)} strategy file_copy`);
    } finally {
      drop(client);
    }
  }

  host(name: string): ChaosHost {
    const found = this.hosts.find((host) => host.name === name);
    if (found === undefined) throw new Error(`no host ${name}`);
    return found;
  }

  /** Runs `pgorbit …` on the operator's machine. */
  cli(...args: string[]): Promise<Ended> {
    return this.lab.machine(OPS).cli(...args);
  }

  /** The status from the agent of `host`, or from the first agent that answers. */
  status(host?: string): Promise<StatusDocument> {
    return this.#call('GET /v1/status', {}, host);
  }

  /**
   * Waits until the cluster matches its manifest and every voter is counted.
   * @throws Error with the remaining problems after `withinMs`
   */
  async waitHealthy(withinMs: number): Promise<StatusDocument> {
    const end = performance.now() + withinMs;
    for (;;) {
      const status = await this.status().catch((error: Error) => error);
      const why = status instanceof Error ? status.message : this.#whyNotHealthy(status);
      if (why === null && !(status instanceof Error)) return status;
      if (performance.now() > end)
        throw new Error(`not healthy ${withinMs / 1000} s after the faults: ${why}`);
      await sleep(LOOK_MS);
    }
  }

  #whyNotHealthy(status: StatusDocument): string | null {
    const group = status.groups[0];
    if (group === undefined) return 'the cluster has no group';
    const lost = status.agents
      .filter((agent) => agent.state === 'unreachable')
      .map((agent) => `the agent of ${agent.host} is unreachable`);
    const absent = Object.keys(this.topology.members)
      .filter((name) => !group.members.some((member) => member.name === name))
      .map((name) => `${name} is missing`);
    const mute = !commitsByQuorum(this.topology)
      ? []
      : group.members
          .filter((member) => !member.voter)
          .map((member) => `${member.name} does not vote`);
    const extra = group.members
      .filter((member) => this.topology.members[member.name] === undefined)
      .map((member) => `${member.name} is still there`);
    const sick =
      group.state === 'healthy'
        ? []
        : [
            `the group is ${group.state}: ${group.reason} (${group.members.map(describeMember).join('; ')})`,
          ];
    const reasons = [...lost, ...absent, ...mute, ...extra, ...sick];
    return reasons.length === 0 ? null : reasons.join('; ');
  }

  async places(): Promise<Places> {
    const { secrets } = await this.#call('GET /v1/secrets', {});
    const group = await this.group();
    if (secrets === null) throw new Error('the cluster has no accounts yet');
    const at = (name: string, host: string, port: number): Place => ({
      name,
      ...secrets.superuser,
      host,
      port,
      database: 'postgres',
    });
    const members = group.members.filter((member) => member.role !== 'logger');
    return {
      remote: members.map(({ name, host, port }) => at(name, this.host(host).address, port)),
      local: members.map(({ name, port }) => at(name, join(this.folderOf(name), 'socket'), port)),
      routers: group.routers.map(({ host, ports }) =>
        at(routerOf(host), this.host(host).address, ports.rw ?? 0),
      ),
      pgbouncers: (group.pgbouncers ?? []).map(({ host, ports }) =>
        at(pgBouncerOf(host), this.host(host).address, ports.rw ?? 0),
      ),
    };
  }

  /** The path at which this process finds the home folder of a member. */
  folderOf(member: string): string {
    const { name, computer } = this.host(this.topology.members[member]?.host ?? '');
    return memberDir(computer.outerHome, CLUSTER, name, 'main', member);
  }

  /** Has no directories on a volume, whose members are also recloned to free space. */
  async holdings({ groups: [group] }: StatusDocument): Promise<Holdings> {
    const { storage, members } = this.topology;
    const directories: Record<string, string> = {};
    for (const member of storage === 'local' ? Object.keys(members) : []) {
      const { ino, birthtimeMs } = await stat(join(this.folderOf(member), 'storage', 'data'));
      directories[member] = `${ino} ${birthtimeMs}`;
    }
    return { term: group?.term ?? 0, directories };
  }

  async group(): Promise<GroupStatus> {
    const group = (await this.status()).groups[0];
    if (group === undefined) throw new Error('the cluster has no group');
    return group;
  }

  async #call<N extends CallName>(
    name: N,
    request: Calls[N]['request'],
    host?: string,
  ): Promise<Calls[N]['answer']> {
    let last: unknown = new Error('the cluster has no agent');
    for (const agent of this.#agents) {
      if (host !== undefined && agent.target.host !== host) continue;
      try {
        return await agent.call(name, request, { timeoutMs: CALL_MS });
      } catch (error) {
        last = error;
      }
    }
    throw last;
  }
}

const describeMember = (member: MemberStatus): string =>
  [member.name, member.role, member.state, member.step, member.error?.message]
    .filter((word) => word != null)
    .join(' ');
