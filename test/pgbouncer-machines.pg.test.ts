/** PgBouncer on three machines, where both of its sides need TLS, and a primary can vanish. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { upAndJoin } from '../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import { findPgBouncer } from '../src/engine/pgbouncer.ts';
import { ANY_VERSION } from './support/pgbouncer.ts';
import { DEBIAN_15, whyNoEngine } from './support/scenes.ts';

const HOSTS = ['h1', 'h2', 'h3'];
const reason =
  (await whyNoLab()) ??
  whyNoEngine(DEBIAN_15) ??
  ((await findPgBouncer()) ? null : 'needs pgbouncer');

describe.skipIf(reason !== null)(`three machines${reason ? ` (skipped: ${reason})` : ''}`, () => {
  let lab: Lab;
  let uri: string;

  const ask = async (machine: string, target: string, sql: string): Promise<string> => {
    const { stdout, stderr } = await lab
      .machine(machine)
      .start(['psql', '-XAtq', target, '-c', sql]).ended;
    return `${stdout}${stderr}`.trim();
  };
  const WRITER = "insert into log values (1) returning current_setting('cluster_name')";

  beforeAll(async () => {
    lab = await Lab.create({ machines: [...HOSTS, 'app'], diskSize: '3G' });
    const [manifest, ca] = ['shop.yaml', 'ca.crt'].map((name) => join(lab.shared, name)) as [
      string,
      string,
    ];
    await writeFile(
      manifest,
      `cluster: shop
engine: { version: ${DEBIAN_15} }
hosts: { ${HOSTS.map((name) => `${name}: ${lab.machine(name).address}`).join(', ')} }
groups:
  main:
    storage: local
    commit: quorum
    pgbouncer: { connections: 4, mode: transaction, ${ANY_VERSION} }
    roles: { app: {} }
    databases: { app: { owner: app } }
    pg_hba: [hostssl all app ${lab.machine('app').address}/32 scram-sha-256, host all app all reject]
    members: { n1: { host: h1, role: primary }, n2: { host: h2 }, n3: { host: h3 } }
`,
    );
    await upAndJoin(Object.fromEntries(HOSTS.map((name) => [name, lab.machine(name)])), manifest);
    const h2 = lab.machine('h2');
    await writeFile(ca, (await h2.cli('ca')).stdout);
    uri = (
      await h2.cli('uri', '--endpoint', 'pgbouncer', '--user', 'app', '--ca', ca)
    ).stdout.trim();
  });
  afterAll(() => lab?.destroy());

  test('both sides have TLS, and only the machine that the rules name is admitted', async () => {
    expect(uri).toContain(`@${lab.machine('h2').address}:6432/app?sslmode=verify-full`);
    const ssl = 'select ssl from pg_stat_ssl where pid = pg_backend_pid()';
    await expect.poll(() => ask('app', uri, ssl)).toBe('t');
    expect(await ask('app', uri.replace('verify-full', 'disable'), ssl)).toContain('SSL required');
    expect(await ask('h2', uri, ssl)).toContain('login rejected');
  });

  test("the agent's checks leave no warnings in the log", async () => {
    const h3 = lab.machine('h3');
    await h3.cli('status');
    const { stdout } = await h3.cli('logs', 'pgbouncer@h3');
    expect(stdout).toContain('process up');
    expect(stdout).not.toContain('tls_sbufio');
  });

  test('transactions on a primary that loses its power do not keep their connections', async () => {
    expect(await ask('app', uri, 'create table log (i int)')).toBe('');
    const sleepers = [1, 2, 3, 4].map(() => ask('app', uri, 'select pg_sleep(600)'));
    const count = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'";
    await expect
      .poll(async () => (await lab.machine('h1').cli('sql', '-c', count)).stdout)
      .toMatch(/\b4\b/);
    await lab.machine('h1').powerCut();
    for (const answer of await Promise.all(sleepers))
      expect(answer).toContain('connection to server was lost');
    await expect.poll(() => ask('app', uri, WRITER)).toMatch(/^n[23]$/);
  });
});
