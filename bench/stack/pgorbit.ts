/**
 * The cluster of the production guide, without its backups, on three loopback addresses. There, the
 * router or PgBouncer of another host reaches the primary by TCP, but without the TLS that a network would need.
 */
import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import { withDescendants } from '../../src/system/proc.ts';
import { ROOT } from '../../test/support/built.ts';
import type { TestCluster } from '../../test/support/cluster.ts';
import { targetsOf } from '../../test/support/connect.ts';
import { findCompanions } from '../../test/support/leftovers.ts';
import { OLD_BIN, queryAt } from '../../test/support/old-servers.ts';
import { APPLICATION, POOL_SIZE, type Stack } from './stack.ts';

/** The settings that affect speed, and do not describe the place of a server in its cluster. */
const TUNED = `select name, current_setting(name) as value from pg_settings
  where source not in ('default', 'override', 'client', 'session', 'environment variable')
    and (category ~ '^(Resource Usage|Query Tuning|Statistics|Autovacuum|Write-Ahead Log / (Settings|Checkpoints))'
      or name in ('max_connections', 'shared_preload_libraries', 'jit'))`;

/** It has a router and a PgBouncer until `keepOnly` is called. */
export async function startPgorbit(
  cluster: TestCluster,
): Promise<Stack & { keepOnly(key: 'router' | 'pgbouncer'): Promise<unknown> }> {
  const { firstPort: port } = cluster;
  const addresses = [1, 2, 3].map((i) => `127.0.58.${i}`);
  const manifest = parse(readFileSync(join(ROOT, 'examples/production.yaml'), 'utf8'));
  const { main } = manifest.groups;
  manifest.engine.bin = OLD_BIN;
  for (const [i, address] of addresses.entries()) {
    manifest.hosts[`h${i + 1}`] = { address, port };
    main.members[`n${i + 1}`].port = port + 1;
  }
  delete main.backup;
  // Six servers share this machine.
  main.memory = '2GB';
  main.settings = { ...main.settings, max_connections: 200 };
  const proxies = {
    router: { rw: port + 2, ro: port + 3, split: port + 4, connections: POOL_SIZE },
    pgbouncer: {
      port: port + 5,
      connections: POOL_SIZE,
      mode: 'transaction',
      cves: { 'CVE-2026-107350': 'accepted', 'CVE-2026-145683': 'accepted' },
    },
  };
  main.roles = { ...main.roles, [APPLICATION]: {} };
  main.databases = { ...main.databases, [APPLICATION]: { owner: APPLICATION } };
  const upWith = (some: Partial<typeof proxies>): Promise<unknown> =>
    cluster.up(
      stringify({ ...manifest, groups: { main: { ...main, router: undefined, ...some } } }),
    );
  await upWith(proxies);
  const ca = join(cluster.folder, 'ca.crt');
  await writeFile(ca, (await cluster.cli('ca')).stdout);
  const uri = new URL(await cluster.uri('--user', APPLICATION, '--ca', ca));
  const through = (at: number, to: number): string =>
    Object.assign(uri, { hostname: addresses[at], port: to }).href;
  return {
    name: 'pgorbit',
    uris: {
      'pgorbit, same host': through(0, proxies.router.rw),
      'pgorbit, other host': through(1, proxies.router.rw),
      'pgbouncer, same host': through(0, proxies.pgbouncer.port),
      'pgbouncer, other host': through(1, proxies.pgbouncer.port),
    },
    keepOnly: (key) => upWith({ [key]: proxies[key] }),
    pids: async () => {
      const { agents, postmasters } = await cluster.leftovers();
      const ids = [...agents, ...postmasters].map(({ id }) => id);
      const roots = [...ids, ...findCompanions(cluster.folder)].map(({ pid }) => pid);
      return [...new Set(withDescendants(roots))];
    },
  };
}

/** What pgorbit has set on its primary, so that the peer's servers can have the same. */
export async function tunedSettings(cluster: TestCluster): Promise<Record<string, string>> {
  const [primary] = targetsOf(await cluster.uri('--member', 'n1'));
  const rows = await queryAt<{ name: string; value: string }>(primary!, TUNED);
  return Object.fromEntries(rows.map(({ name, value }) => [name, value]));
}
