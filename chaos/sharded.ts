/**
 * `npm run chaos:sharded [-- --one-machine --citus --two --rounds N]` deploys examples/sharded.yaml or
 * examples/citus.yaml with the steps of a Postgres-XC deployment. Under load, it kills the primary
 * of a datanode, the primary of the gtm (the group that records commit decisions) and a
 * coordinator. Then it replaces a datanode and restores a backup. Each host has its own network
 * namespace, unless `--one-machine` is given. With `--two`, the groups have no loggers. The program
 * needs root.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { StatusDocument } from '../src/model/api.ts';
import type { Client } from 'pg';
import { serverChildren } from '../src/engine/children.ts';
import { childrenOf } from '../src/system/proc.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { ensureBuilt, ROOT } from '../test/support/built.ts';
import { cleanUpAll } from '../test/support/cleanup.ts';
import { buildRelease } from '../test/support/releases.ts';
import { audit, BANK, connect, runAt, Transfers } from '../test/support/transfers.ts';
import { makeHomes, onThisComputer } from './computer.ts';
import { ChaosHost } from './host.ts';
import { upAndJoin } from './machines/join.ts';
import { Lab, whyNoLab } from './machines/lab.ts';

const { values: options } = parseArgs({
  options: {
    'one-machine': { type: 'boolean' },
    citus: { type: 'boolean' },
    two: { type: 'boolean' },
    rounds: { type: 'string', default: '1' },
    inside: { type: 'string' },
  },
});

const NODES = { co1: 24_076, co2: 24_077, dn1: 24_071, dn2: 24_072, dn3: 24_073 };
const REPLICAS = { dn1b: 34_071, dn2b: 34_072, dn3b: 34_073 };
const say = (text: string): void => void process.stdout.write(`${text}\n`);

async function must<T>(host: ChaosHost, ...args: string[]): Promise<T> {
  const { code, stdout, stderr } = await host.cli(...args, '--json');
  assert.equal(code, 0, `pgorbit ${args.join(' ')}: ${stderr}`);
  return JSON.parse(stdout) as T;
}

async function deploy(folder: string, lab: string): Promise<void> {
  const hosts = await Promise.all(
    new Lab(lab).clients.map(async (place) => new ChaosHost(await onThisComputer(folder, place))),
  );
  const [first, ...others] = hosts as [ChaosHost, ...ChaosHost[]];
  const whole = await readFile(
    join(ROOT, 'examples', options.citus ? 'citus.yaml' : 'sharded.yaml'),
    'utf8',
  );
  const example = options.two ? whole.replaceAll(/^.*role: logger.*\n/gm, '') : whole;
  const manifest = join(folder, 'sharded.yaml');
  await writeFile(
    manifest,
    others.length === 0
      ? example
      : example.replaceAll(/127\.0\.0\.2(\d)/g, (_, i: string) => hosts[Number(i) - 1]!.address),
  );
  await upAndJoin(Object.fromEntries(hosts.map((host) => [host.name, host.computer])), manifest);
  say('deployed');
  const uris = await Promise.all(
    ['co1', 'co2'].map(
      async (name) => (await must<{ uri: string }>(first, 'uri', '--endpoint', name)).uri,
    ),
  );
  for (const uri of uris) {
    const created = Object.entries({ ...NODES, ...REPLICAS }).map(
      ([name, port], i) =>
        `CREATE NODE ${name} WITH (HOST = 'localhost', type = '${name.startsWith('co') ? 'coordinator' : 'datanode'}', PORT = ${port}, id = ${i + 1}, content = 1);`,
    );
    assert.deepEqual(await runAt(uri, ...created, 'SELECT pgxc_pool_reload();'), [[true]]);
    assert.deepEqual(
      await runAt(uri, 'select node_name, node_port from pgxc_node'),
      Object.entries(NODES),
    );
  }
  await runAt(uris[0]!, ...BANK);

  await must(first, 'down');
  await Promise.all([must(first, 'up', manifest), ...others.map((host) => host.supervise())]);
  say('stopped and started again');

  const primaries = Array.from({ length: Number(options.rounds) }, () => ['dn1', 'gtm']).flat();
  for (const victim of [...primaries, 'co1']) {
    await killUnderLoad(first, uris, victim);
    await must(first, 'up', manifest);
  }
  for (const command of [['add', 'datanode'], ['rebalance'], ['remove', 'dn2']])
    await must(first, ...command);
  await audit(uris[1]!, []);
  say('replaced dn2 by dn4');
  const repository = join(folder, 'backups');
  const load = new Transfers(uris);
  await load.progress();
  const before = [...load.acknowledged];
  await must(first, 'backup', '--repo', repository, '--source', 'replica').finally(() =>
    load.stop(),
  );
  await must(first, 'destroy', '--yes');
  await must(first, 'restore', '--repo', repository, '--as', 'rescue');
  await audit((await must<{ uri: string }>(first, 'uri', '--cluster', 'rescue')).uri, before);
  say('restored a backup that was taken from the replicas under load');
}

async function killUnderLoad(host: ChaosHost, uris: string[], victim: string): Promise<void> {
  const find = async (): Promise<{ name?: string; pid: number | null }> => {
    const { groups } = await must<StatusDocument>(host, 'status');
    const group = groups.find(({ name }) => name === victim);
    return group === undefined
      ? groups[0]!.routers.find(({ name }) => name === victim)!
      : group.members.find(({ name }) => name === group.primary)!;
  };
  const load = new Transfers(uris, 0);
  try {
    await load.progress();
    const killed = await find();
    const watcher = await connect(uris[1]!);
    // The sessions of a coordinator are in its worker, which would otherwise end them in order.
    const workers = killed.name === victim ? childrenOf(killed.pid!) : await holdWal(killed.pid!);
    for (const pid of [...workers, killed.pid!]) process.kill(pid, 'SIGKILL');
    const ms = await untilNothingPrepared(watcher).finally(() => watcher.end());
    for (let i = 0; i < 3; i += 1) await load.progress();
    const next = await find();
    say(
      `kill -9 of ${killed.name}: ${next.name} serves now; nothing was left prepared after ${ms} ms`,
    );
    // Without a quorum, a primary with WAL that its replica lacks starts again in place.
    if (!options.two)
      assert(killed.name === victim || next.name !== killed.name, 'no replica has taken over');
  } finally {
    await load.stop();
  }
  await audit(uris[1]!, load.acknowledged);
  say(
    `  ${load.acknowledged.length} acknowledged commits, none lost; errors by client: ${JSON.stringify(load.errors)}`,
  );
  assert.deepEqual(load.wrong, []);
  assert.deepEqual(
    await runAt(uris[1]!, "execute direct on (dn1, dn2, dn3) 'select gid from pg_prepared_xacts'"),
    [],
  );
  const expected = new Set(['', '40001', victim.startsWith('co') ? 'lost' : '08007']);
  if (load.errors.some((codes) => !expected.has(codes.join()))) {
    say('  FAILED: a client has got more than one error, or an unexpected one');
    process.exitCode = 1;
  }
}

/** Stops the server's WAL senders, so that it has commits that no other member has. Returns them. */
async function holdWal(postmaster: number): Promise<number[]> {
  const senders = serverChildren(postmaster).filter(({ title }) => title.includes('walsender'));
  for (const { pid } of senders) process.kill(pid, 'SIGSTOP');
  await sleep(300);
  return senders.map(({ pid }) => pid);
}

/** Waits until all transactions prepared before a kill are resolved. Returns the milliseconds. */
async function untilNothingPrepared(client: Client): Promise<number> {
  const begun = Date.now();
  // The backends of a killed postmaster continue to run for a moment.
  await sleep(200);
  const sql = `execute direct on (dn1, dn2, dn3)
    'select gid from pg_prepared_xacts where prepared < to_timestamp(${Date.now() / 1000})'`;
  for (; ; await sleep(20)) {
    const left = await client.query(sql).then(({ rows }) => JSON.stringify(rows), String);
    if (left === '[]') return Date.now() - begun;
    assert(Date.now() - begun < 60_000, `transactions may still be prepared: ${left}`);
  }
}

/** Creates the network, and runs this program again on its first host. */
async function main(names: string[]): Promise<void> {
  assert.equal(await whyNoLab(), null);
  await ensureBuilt();
  if (process.env['RELEASE']) await buildRelease(process.env['RELEASE']);
  const { folder } = await makeHomes();
  try {
    const lab = await Lab.create({ machines: [], clients: names });
    const [file, ...args] = lab.clients[0]!.command([
      process.execPath,
      join(ROOT, 'chaos', 'sharded.ts'),
      ...process.argv.slice(2),
      '--inside',
      JSON.stringify([folder, lab.folder]),
    ]);
    process.exitCode = spawnSync(file, args, { stdio: 'inherit' }).status ?? 1;
  } finally {
    await cleanUpAll();
  }
}

if (options.inside === undefined)
  await main(options['one-machine'] ? ['pg1'] : ['pg1', 'pg2', 'pg3']);
else await deploy(...(JSON.parse(options.inside) as [string, string]));
