/** The servers on which histories run: a sharded cluster, or one plain PostgreSQL. */
import { requireCitus } from '../../src/sharding/testing/find-citus.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { TestPostgres } from '../../src/wal/testing/postgres.ts';
import { cleanUpWith } from '../support/cleanup.ts';
import type { TestCluster } from '../support/cluster.ts';

export const DATANODES = ['dn1', 'dn2', 'dn3'];
export const GROUPS = ['gtm', ...DATANODES];

export interface Stage {
  engine: 'postgres' | 'citus' | 'plain';
  /** Sessions use these in turn. */
  uris: string[];
  /** The groups whose primaries are killed in turn. */
  victims: readonly string[];
  /** Waits until every group can lose its primary. */
  recover?(): Promise<unknown>;
  /** Kills the primary of a group, waits for the next one, and says what has happened. */
  kill?(group: string): Promise<string>;
}

/**
 * One host and a long timeout keep a busy machine from causing failovers of its own.
 * @param victims the groups that get a replica and a logger
 */
export async function shardedStage(
  cluster: TestCluster,
  engine: 'postgres' | 'citus',
  victims: readonly string[],
  hasBackup = false,
): Promise<Stage> {
  let port = cluster.firstPort;

  const groups = GROUPS.map((name) => {
    const roles = victims.includes(name) ? ['primary', 'replica', 'logger'] : ['primary'];
    const members = roles.map(
      (role, n) => `${name}${'abc'[n]}: { role: ${role}, port: ${port++} }`,
    );
    const sharding = `sharding: { engine: ${engine}, datanodes: [${DATANODES}],
      coordinators: { co1: { host: h1, port: ${port++} }, co2: { host: h1, port: ${port++} } } }`;
    return `  ${name}:
    storage: local
    ${roles.length > 1 ? 'commit: quorum' : ''}
    ${name === 'gtm' ? sharding : ''}
    ${name === 'gtm' && hasBackup ? `backup: { to: ${cluster.folder}/repository }` : ''}
    settings: { jit: off, shared_buffers: 32MB }
    members: { ${members.join(', ')} }`;
  });
  await cluster.up(`cluster: test
engine: { version: ${engine === 'citus' ? (await requireCitus()).major : 18} }
hosts: { h1: { address: 127.0.0.1, port: ${port++} } }
groups:
${groups.join('\n')}
`);
  const primaryOf = async (group: string) => {
    const status = await cluster.call('GET /v1/status', {});
    const { members, primary } = status.groups.find(({ name }) => name === group)!;
    return members.find(({ name }) => name === primary);
  };
  return {
    engine,
    uris: await Promise.all(['co1', 'co2'].map((name) => cluster.uri('--endpoint', name))),
    victims,
    recover: () => cluster.waitHealthy({ timeoutMs: 180_000 }),
    kill: async (group) => {
      const { name, pid } = (await primaryOf(group))!;
      process.kill(pid!, 'SIGKILL');
      for (const end = performance.now() + 60_000; performance.now() < end; await sleep(100)) {
        const next = await primaryOf(group);
        if (next?.pid && next.pid !== pid) return `${name} was killed, and ${next.name} took over`;
      }
      throw new Error(`nobody has replaced ${name}\n${await cluster.story()}`);
    },
  };
}

/** Any finding on this stage is a fault of the checks. */
export async function plainStage(): Promise<Stage> {
  const server = await TestPostgres.create(18, { settings: { fsync: 'off' } });
  cleanUpWith(() => server.destroy());
  const uri = `postgresql://postgres@127.0.0.1:${server.port}/postgres`;
  return { engine: 'plain', uris: [uri], victims: [] };
}
