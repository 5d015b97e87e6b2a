/** Real drivers, shells and a browser connect to one cluster. The tests build on each other. */
import { existsSync } from 'node:fs';
import { readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { SHELLS } from '../src/cli/completion/scripts.ts';
import type { RolePassword, Ways } from '../src/console/api/connect.ts';
import { type Driver, EXAMPLES } from '../src/console/page/views/connect/examples.ts';
import {
  accessibilityFaults,
  openView,
  PHONE,
  setLook,
  sidewaysOverflow,
  TestBrowser,
} from './support/browser.ts';
import { ROOT } from './support/built.ts';
import { TestCluster } from './support/cluster.ts';
import { Script } from './support/console-actions.ts';
import { sharedManifest } from './support/manifest.ts';
import { mustRun, runProgram } from './support/program.ts';
import { completed, typeInto } from './support/terminal.ts';

/** A role and its database. */
const ODD = `my 店's "$x" a+b:c`;
const WHO = "select current_user || '/' || current_database()";
const PYTHON = '/usr/bin/python3';
const JAR = '/usr/share/java/postgresql.jar';
const PSQL = {
  15: '/usr/lib/postgresql/15/bin/psql',
  18: join(process.env['PGORBIT_POSTGRES_18'] ?? '/usr/lib/postgresql/18/bin', 'psql'),
};

const works = async (file: string, ...args: string[]): Promise<boolean> =>
  (await runProgram(file, args)).code === 0;
const HAS = {
  psql: Object.values(PSQL).every((file) => existsSync(file)),
  python: await works(PYTHON, '-c', 'import psycopg2, django'),
  java: existsSync(JAR) && (await works('javac', '-version')),
  bash: await works('bash', '--version'),
  zsh: await works('zsh', '--version'),
  fish: await works('fish', '--version'),
};

let cluster: TestCluster;
let work: string;
let operator: Script;

const run = async (file: string, ...args: string[]): Promise<string> =>
  (await mustRun(file, args, { cwd: work, env: cluster.environment })).stdout.trim();
const printed = (...args: string[]): Promise<string> =>
  run(cluster.bin, 'uri', '--user', ODD, ...args);
const passwordOf = (user: string) => operator.ask<RolePassword>('connect/password', { user });

async function example(driver: Driver): Promise<string> {
  const { endpoints } = (await operator.ask<Ways>('connect')).body;
  const { body } = await passwordOf(ODD);
  expect(body).toEqual({ password: expect.any(String) });
  return EXAMPLES[driver]({ ...endpoints[0]!, ...body, user: ODD, database: ODD })!;
}

async function inJava(connecting: string, query: string): Promise<string> {
  await writeFile(
    join(work, 'Main.java'),
    `class Main { public static void main(String[] args) throws Exception {
      ${connecting}
      var rows = connection.createStatement().executeQuery(args[0]);
      rows.next();
      System.out.println(rows.getString(1)); } }`,
  );
  return run('java', '-XX:TieredStopAtLevel=1', '-cp', JAR, 'Main.java', query);
}

function manifest(hasRouter: boolean): string {
  const { volume, firstPort } = cluster;
  const odd = JSON.stringify(ODD);
  return sharedManifest({
    volume,
    firstPort,
    version: 18,
    hosts: 1,
    replicas: 1,
    settings: { shared_buffers: '16MB' },
    ...(hasRouter && { routerPort: firstPort + 30 }),
  }).replace(
    '    members:',
    () =>
      `    roles: { ${odd}: {}, app: {} }\n    databases: { ${odd}: { owner: ${odd}, read: [app] } }\n    members:`,
  );
}

beforeAll(async () => {
  cluster = await TestCluster.open();
  work = join(cluster.folder, 'work');
  await cluster.up(manifest(false));
  await writeFile(join(work, 'ca.crt'), (await cluster.cli('ca')).stdout);
  operator = await Script.open(cluster, 'operator');
});

afterAll(() => cluster?.destroy());

describe('without a router', () => {
  test('--ca is refused, because the members have no TLS', async () => {
    expect(await cluster.cli('uri', '--ca', 'ca.crt')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('router: true'),
    });
  });

  test.skipIf(!HAS.java)(
    'JDBC finds the primary, or a replica (needs a JDK and pgJDBC)',
    async () => {
      for (const [endpoint, answer] of Object.entries({ rw: 'f', ro: 't' })) {
        const url = await printed('--format', 'jdbc', '--endpoint', endpoint);
        const connecting = `var connection = java.sql.DriverManager.getConnection("${url}");`;
        await expect.poll(() => inJava(connecting, 'select pg_is_in_recovery()')).toBe(answer);
      }
    },
  );

  test('a password that pgorbit does not know is left out, and an unknown role refused', async () => {
    await cluster.must('sql', '-c', "create role theirs login password 'their own'");
    expect(await cluster.cli('uri', '--user', 'theirs')).toMatchObject({
      stdout: expect.stringMatching(/^postgresql:\/\/theirs@/),
      stderr: expect.stringContaining('does not know the password'),
    });
    expect(await cluster.cli('uri', '--user', 'nobody')).toMatchObject({ code: 2, stdout: '' });
  });

  test('a database that is missing, or closed to the role, gets a warning', async () => {
    const warning = async () => (await cluster.cli('uri', '--user', ODD, '--db', 'closed')).stderr;
    expect(await warning()).toContain('does not exist');
    await cluster.must('sql', '-c', 'create database closed');
    expect(await warning()).not.toContain('that database');
    await cluster.must('sql', '-c', 'revoke connect on database closed from public');
    expect(await warning()).toContain('may not connect');
    await cluster.must('sql', '-c', 'drop database closed with (force)');
  });
});

describe('through a router, with verified TLS', () => {
  const expected = `${ODD}/${ODD}`;
  let uri: string;

  beforeAll(async () => {
    await cluster.up(manifest(true));
    uri = await printed('--ca', 'ca.crt');
  });

  test('the console has the URI of the command line', async () => {
    expect(uri).toMatch(/\?sslmode=verify-full&sslrootcert=ca\.crt$/);
    expect(await example('URI')).toBe(uri);
  });

  test.skipIf(!HAS.psql)(
    'psql takes the URI and the variables (needs PostgreSQL 15 and 18)',
    async () => {
      await writeFile(join(work, '.env'), await printed('--ca', 'ca.crt', '--format', 'env'));
      for (const psql of Object.values(PSQL)) {
        expect(await run(psql, uri.replace('127.0.0.1', 'localhost'), '-Atc', WHO)).toBe(expected);
        expect(await run('sh', '-ac', '. ./.env; "$0" -Atc "$1"', psql, WHO)).toBe(expected);
      }
      expect(await run('sh', '-c', `${await example('psql')} -Atc "$0"`, WHO)).toBe(expected);
    },
  );

  test.skipIf(!HAS.python)('Python connects (needs psycopg2 and Django)', async () => {
    const ask = `c = connection.cursor(); c.execute("${WHO}"); print(c.fetchone()[0])`;
    expect(await run(PYTHON, '-c', `${await example('Python')}\n${ask}`)).toBe(expected);
    const setUp =
      'from django.conf import settings; settings.configure(DATABASES=DATABASES); from django.db import connection';
    expect(await run(PYTHON, '-c', `${await example('Django')}\n${setUp}\n${ask}`)).toBe(expected);
  });

  test('node-postgres connects', async () => {
    await symlink(join(ROOT, 'node_modules'), join(work, 'node_modules'));
    const ask = `console.log((await pool.query("${WHO} as who")).rows[0].who); await pool.end();`;
    await writeFile(join(work, 'main.mjs'), `${await example('Node.js')}\n${ask}`);
    expect(await run(process.execPath, 'main.mjs')).toBe(expected);
  });

  test.skipIf(!HAS.java)('JDBC connects (needs a JDK and pgJDBC)', async () => {
    expect(await inJava(await example('Java'), WHO)).toBe(expected);
  });
});

describe('the console', () => {
  test.each(['postgres', 'pgorbit_agent', 'pgorbit_monitor', 'theirs'])(
    'keeps the password of %s',
    async (user) => {
      expect((await passwordOf(user)).body.code).toBe('unsafe');
    },
  );

  test.each([
    ['alter role app superuser', 'alter role app nosuperuser'],
    ['alter role app replication', 'alter role app noreplication'],
    ['create role middle noinherit in role pg_execute_server_program role app', 'drop role middle'],
    [
      'grant execute on function pg_read_file(text) to public',
      'revoke execute on function pg_read_file(text) from public',
    ],
  ])('keeps a password after: %s', async (grant, revoke) => {
    await cluster.must('sql', '-d', ODD, '-c', grant);
    expect((await passwordOf('app')).body.message).toContain('reach beyond the data');
    await cluster.must('sql', '-d', ODD, '-c', revoke);
    expect((await passwordOf('app')).status).toBe(200);
  });

  test("offers the certificate, and forgets a role's password when another is chosen", async () => {
    const browser = await TestBrowser.open();
    try {
      const page = await browser.login(cluster);
      await openView(page, 'connect');
      const [download] = await Promise.all([
        page.waitForEvent('download'),
        page.getByText('Download ca.crt').click(),
      ]);
      expect(await readFile(await download.path())).toEqual(await readFile(join(work, 'ca.crt')));
      const role = page.getByRole('combobox', { name: 'Role' });
      await role.selectOption(ODD);
      await page.getByRole('button', { name: 'Show the password' }).click();
      await page.getByText(await example('URI')).waitFor();
      await role.selectOption('app');
      await page.getByText('postgresql://app:PASSWORD@').waitFor();
      await page.getByRole('button', { name: 'Django' }).click();
      await setLook(page, { language: 'zh', theme: 'dark', size: PHONE });
      await expect.poll(() => accessibilityFaults(page)).toEqual([]);
      expect(await sidewaysOverflow(page)).toBe(0);
    } finally {
      await browser.close();
    }
  });
});

describe('the command line', () => {
  beforeAll(() => cluster.must('branch', 'create', 'trial', '--port', `${cluster.firstPort + 35}`));

  for (const shell of SHELLS)
    test.skipIf(!HAS[shell]).each([
      ['switcho\t--gr\tm\tn\t', ['switchover', '--group', 'main', 'n2']],
      ['bra\tres\tt\t--cluster=t\t', ['branch', 'reset', 'trial', '--cluster=test']],
      ["uri -d my\t--ca ca.\t--user 'my \t", ['uri', '-d', ODD, '--ca', 'ca.crt', '--user', ODD]],
      ['set work_m\t8MB', ['set', 'work_mem=8MB']],
      ['logs router@\t', ['logs', 'router@h1']],
    ])(`${shell} completes %j (needs ${shell})`, async (keys, words) => {
      const all = await completed(cluster, shell, `--timeout 2min ${keys}`);
      expect(all.words.slice(2), all.shown).toEqual(words);
    });

  test('`set` suggests a setting, tells only of its own steps, and lists no secret', async () => {
    expect((await cluster.cli('set', 'wrok_mem=8MB')).stderr).toContain('did you mean work_mem?');
    expect((await cluster.cli('set', 'app.secret=x')).stderr).not.toMatch(/identity|volumes/);
    expect(await cluster.must('set', 'main')).toMatchObject({
      groups: [{ settings: { shared_buffers: '16MB', 'app.secret': '(not shown)' } }],
    });
    expect(await cluster.must('logs')).toMatchObject({ member: 'n1' });
  });

  test('`remove` asks on a terminal', async () => {
    const answer = (keys: string) => typeInto(cluster, 'pgorbit remove n2', '[y/N]', keys);
    for (const keys of ['\n', '\u0004']) expect(await answer(keys)).toMatchObject({ code: 3 });
    expect((await cluster.group()).members).toHaveLength(2);
    expect(await answer('y\n')).toMatchObject({
      code: 0,
      shown: expect.stringContaining('n2 is gone'),
    });
  });
});

describe('while the cluster is down', () => {
  beforeAll(() => cluster.must('down'));

  for (const shell of SHELLS)
    test.skipIf(!HAS[shell])(`${shell} completes only commands (needs ${shell})`, async () => {
      const { words, shown } = await completed(cluster, shell, 'rein\tn\t');
      expect(words).toEqual(['reinit', 'n']);
      expect(shown).not.toMatch(/error|agent/);
    });
});
