/** The `roles` and `databases` of the manifest, through the life of a cluster. */
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import type { AgentStatus } from '../src/model/api.ts';
import { childrenOf, commandOf } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import { ROOT } from './support/built.ts';
import type { CliResult, TestCluster } from './support/cluster.ts';
import { targetsOf } from './support/connect.ts';
import { DECLARED, FROM_FILE, openWithPassword, rolesOf, WAIT } from './support/declared-roles.ts';
import { quorumManifest } from './support/manifest.ts';
import { runProgram } from './support/program.ts';
import { runAt } from './support/transfers.ts';

const PYTHON = '/usr/bin/python3';
const hasDjango =
  existsSync(PYTHON) && (await runProgram(PYTHON, ['-c', 'import django, psycopg2'])).code === 0;

let cluster: TestCluster;
let manifest: string;

const inWork = (name: string): string => join(cluster.folder, 'work', name);
const { uriOf, as, drift } = rolesOf(() => cluster);

async function upWith(text: string, ...options: string[]): Promise<CliResult> {
  await writeFile(inWork('other.yaml'), text);
  return cluster.cli('up', 'other.yaml', ...options);
}

async function expectRefusals(): Promise<void> {
  for (const [right, wrong, message] of [
    ['owner: app', 'owner: ap', 'there is no role "ap"'],
    ['pg_trgm', 'pg_tgrm', 'has no extension "pg_tgrm"'],
    ['5min', 'soon', 'refuses a setting of role "reports"'],
    ['statement_timeout', 'checkpoint_timeout', 'only for the whole group'],
    ['reports.txt', 'nothing.txt', 'does not exist'],
  ] as const)
    expect(await upWith(manifest.replace(right, wrong))).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(message),
    });
}

const ofSessions = (what: string, event: string): Promise<string | null> =>
  askMember(cluster, `select count(${what}) from pg_stat_activity where wait_event = '${event}'`);

/** Holds up CREATE EXTENSION until the session is canceled. */
async function lockExtensions(): Promise<{ ended: Promise<unknown> }> {
  const held = as('postgres', 'begin', 'lock pg_extension in share mode', 'select pg_sleep(600)');
  const ended = held.catch((error: Error) => error.message);
  await expect.poll(() => ofSessions('*', 'PgSleep'), WAIT).toBe('1');
  return { ended };
}

const leader = async (asked?: string): Promise<AgentStatus> =>
  (await cluster.call('GET /v1/status', {}, asked)).agents.find(({ state }) => state === 'leader')!;

describe('a group with a router', () => {
  beforeAll(async () => {
    cluster = await openWithPassword();
    const { firstPort } = cluster;
    const settings = { log_statement: 'all', shared_preload_libraries: 'pg_stat_statements' };
    manifest = `${quorumManifest({ version: 18, firstPort, settings })}\
    router: { rw: ${firstPort + 30}, ro: ${firstPort + 31}, split: ${firstPort + 32} }\n${DECLARED}`;
  });
  afterAll(() => cluster.destroy());

  test('mistakes are refused before anything changes, and a dry run shows the statements', async () => {
    await expectRefusals();
    const { stdout } = await upWith(manifest, '--dry-run');
    expect(stdout).toContain(`CREATE ROLE "reports" LOGIN PASSWORD '********';`);
    expect(existsSync(join(cluster.home, 'test'))).toBe(false);
    await cluster.up(manifest);
    await expectRefusals();
    expect((await upWith(manifest, '--dry-run')).stdout).toContain('nothing to change');
    expect(targetsOf(await uriOf('reports'))).toMatchObject([{ password: FROM_FILE }]);
    expect(await as('reports', 'show statement_timeout')).toEqual([['5min']]);
  });

  test.skipIf(!hasDjango)(
    `Django migrates, and a reporting role only reads, before and after a failover${hasDjango ? '' : ' (needs python3-django and python3-psycopg2)'}`,
    async () => {
      await writeFile(inWork('ca.crt'), (await cluster.cli('ca')).stdout);
      const urlOf = async (role: string): Promise<URL> =>
        new URL(await uriOf(role, 'shop', '--ca', inWork('ca.crt')));
      const urls = { app: await urlOf('app'), reports: await urlOf('reports') };
      for (const url of Object.values(urls)) {
        expect(Number(url.port)).toBe(cluster.firstPort + 30);
        expect(url.searchParams.get('sslmode')).toBe('verify-full');
      }
      const manage = async (role: keyof typeof urls, ...args: string[]): Promise<string> => {
        const script = join(ROOT, 'test/support/manage.py');
        const env = { DATABASE_URL: urls[role].href };
        const { stdout, stderr } = await runProgram(PYTHON, [script, ...args], { env });
        return stdout + stderr;
      };
      const migrateAndRead = async (app: string, model: string, fields: string): Promise<void> => {
        const orm = (role: keyof typeof urls, call: string): Promise<string> =>
          manage(
            role,
            'shell',
            '-v0',
            '-c',
            `from django.contrib.${app}.models import *; print(${model}.objects.${call})`,
          );
        expect(await manage('app', 'migrate', app)).toContain(`${app}.0001_initial... OK`);
        expect(await orm('reports', `create(${fields})`)).toContain('permission denied for table');
        expect(await orm('app', `create(${fields})`)).toBe('one\n');
        expect(await orm('reports', 'get()')).toBe('one\n');
      };
      await migrateAndRead('auth', 'User', 'username="one"');
      await cluster.waitHealthy();
      await cluster.killWithAgent('n1');
      await expect.poll(() => cluster.group(), WAIT).toMatchObject({ primary: 'n2' });
      // Only the agent is started: an `up` would repair what the failover may have lost.
      await cluster.must('agent', '--background');
      await cluster.waitHealthy();
      await migrateAndRead('sessions', 'Session', 'pk="one", expire_date="2030-01-01T00:00Z"');
    },
  );

  test('what was changed by hand is reported, and only `up` repairs it', async () => {
    const reports = await uriOf('reports');
    await as('app', 'create table notes as select 1', 'grant connect on database shop to public');
    await as('postgres', 'drop extension pg_trgm', 'drop role reports');
    const name = '商店 "it\'s": 1';
    await cluster.must('add', 'database', name);
    expect(await runAt(await uriOf(name, name), 'select user')).toEqual([[name]]);
    await expect(runAt(await uriOf('app', name), 'select')).rejects.toThrow('permission denied');
    const found = [
      'role "reports" is missing',
      'database "shop" admits all roles',
      'database "shop" lacks the extension "pg_trgm"',
      'database "shop" does not let "reports" read',
    ];
    // Only the periodic comparison can find this.
    await expect.poll(drift, WAIT).toEqual(found);
    for (const options of [['--dry-run'], []]) {
      const { stderr } = await cluster.cli('up', ...options);
      for (const message of found) expect(stderr).toContain(message);
    }
    expect((await drift()).filter((message) => found.includes(message))).toEqual([]);
    await expect.poll(drift, WAIT).toEqual([]);
    await expect.poll(() => cluster.status(), WAIT).toHaveProperty('driftAgeMs');
    await expect.poll(() => runAt(reports, 'table notes'), WAIT).toEqual([[1]]);
    expect((await cluster.events()).map(({ kind }) => kind)).toContain('drift-repaired');

    await cluster.up(manifest.replace(', read: [reports]', ''));
    await expect(runAt(reports, 'table notes')).rejects.toThrow('permission denied');
    expect(await runAt(await uriOf(name, name), 'select user')).toEqual([[name]]);
  });

  test('the agents complete an `up` that is killed halfway, together with the leading agent', async () => {
    const { ended } = await lockExtensions();
    manifest = manifest
      .replace('pg_trgm', 'pg_trgm, citext')
      .replace('app: {}', 'app: {}\n      jobs:');
    await writeFile(inWork('manifest.yaml'), manifest);
    const { host } = await leader();
    const up = cluster.start(['up', 'manifest.yaml']);
    await expect.poll(() => ofSessions('*', 'relation'), WAIT).toBe('1');
    await up.stop('SIGKILL');
    await cluster.killAgentAndWatchdogs(host);
    await vi.waitFor(() => ofSessions('pg_cancel_backend(pid)', 'PgSleep'), WAIT);
    await cluster.must('agent', '--background');
    await ended;
    await expect
      .poll(() => cluster.call('GET /v1/change', {}), WAIT)
      .toMatchObject({ change: { state: 'done' } });
    expect(await as('reports', "select 'a'::citext = 'A' from notes")).toEqual([[true]]);
    expect(await runAt(await uriOf('jobs', 'postgres'), 'select user')).toEqual([['jobs']]);
  });

  test('a leading agent that is deposed ends its job, and the next one completes the change', async () => {
    const { ended } = await lockExtensions();
    await writeFile(inWork('manifest.yaml'), manifest.replace('citext', 'citext, hstore'));
    const up = cluster.start(['up', 'manifest.yaml']);
    await expect.poll(() => ofSessions('*', 'relation'), WAIT).toBe('1');
    const { host, pid } = await leader();
    const isJob = (child: number): boolean => commandOf(child).join().includes('/job/main.js');
    const jobs = childrenOf(pid!).filter(isJob);
    expect(jobs).toHaveLength(1);
    process.kill(pid!, 'SIGSTOP');
    try {
      await expect
        .poll(() => leader(host === 'h1' ? 'h2' : 'h1'), WAIT)
        .not.toMatchObject({ host });
    } finally {
      process.kill(pid!, 'SIGCONT');
    }
    await expect.poll(() => jobs.filter(isJob), WAIT).toEqual([]);
    await vi.waitFor(() => ofSessions('pg_cancel_backend(pid)', 'PgSleep'), WAIT);
    await ended;
    expect(await up.ended).toMatchObject({ code: 0 });
    expect(await as('app', "select 'a=>1'::hstore -> 'a'")).toEqual([['1']]);
  });

  test('no log, event, manifest or statistic has a password or a verifier', async () => {
    await cluster.must('password', '--user', 'app', '--generate');
    expect((await cluster.cli('password', '--user', 'reports', '--generate')).code).toBe(2);
    const texts = [
      await cluster.logs(1_000_000),
      JSON.stringify([
        await cluster.events(),
        await as('postgres', 'select query from pg_stat_statements'),
      ]),
      await readFile(inWork('manifest.yaml'), 'utf8'),
    ].join('\n');
    const { roles } = (await cluster.call('GET /v1/secrets', {})).secrets!;
    const words = ['statement: CREATE DATABASE', 'role-password-changed'];
    const secrets = ['SCRAM-SHA-256$4096', ...roles!.flatMap(({ passwords }) => passwords)];
    expect([...words, ...secrets].filter((one) => texts.includes(one))).toEqual(words);
  });
});
