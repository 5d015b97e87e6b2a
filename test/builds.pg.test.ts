/** A cluster moves from the embedded PostgreSQL to one that `engine install` fetches from conda-forge. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { HostBuilds } from '../src/control/builds/list.ts';
import type { Build } from '../src/model/build.ts';
import { agentDir } from '../src/system/home.ts';
import { TestCluster, type CliResult } from './support/cluster.ts';

const lacking =
  spawnSync('micromamba', ['--version']).status !== 0
    ? 'micromamba is not installed'
    : ['/usr/lib/postgresql/18', '/usr/pgsql-18', '/opt/pgorbit/builds'].some(existsSync)
      ? 'another PostgreSQL 18 would be preferred to the embedded one'
      : null;

describe.skipIf(lacking !== null)(
  `builds${lacking === null ? '' : ` (skipped: ${lacking})`}`,
  () => {
    let cluster: TestCluster;
    let embedded: string;
    let full: string;

    function manifest(bin: string | null, hosts = 3, members = ['h1', 'h2']): string {
      const port = cluster.firstPort;
      return [
        'cluster: test',
        `engine: { version: 18${bin === null ? '' : `, bin: ${bin}`} }`,
        'hosts:',
        ...Array.from(
          { length: hosts },
          (_, i) => `  h${i + 1}: { address: 127.0.0.1, port: ${port + i} }`,
        ),
        'groups:\n  main:\n    storage: local\n    commit: async',
        '    settings: { shared_buffers: 16MB }\n    members:',
        ...members.map(
          (host, i) =>
            `      n${i + 1}: { role: ${i === 0 ? 'primary' : 'replica'}, host: ${host}, port: ${port + 20 + i} }`,
        ),
      ].join('\n');
    }

    async function up(text: string, ...options: string[]): Promise<CliResult> {
      const file = join(cluster.folder, 'work', 'manifest.yaml');
      await writeFile(file, text);
      return cluster.cli('up', file, ...options);
    }

    const list = async (): Promise<HostBuilds[]> =>
      (await cluster.must<{ hosts: HostBuilds[] }>('engine', 'ls')).hosts;
    const used = async (): Promise<string[]> =>
      (await list()).flatMap(({ builds }) =>
        builds.filter((one) => one.used).map(({ bin }) => bin),
      );
    const sql = (text: string): Promise<unknown> => cluster.must('sql', '-c', text);
    const install = (...args: string[]): Promise<{ installed: boolean; build: Build }> =>
      cluster.must('engine', 'install', '18', ...args);
    const choiceOf = (host: string): string =>
      join(agentDir(cluster.home, 'test', host), 'builds.json');
    const choose = (host: string, bin: string): Promise<void> =>
      writeFile(
        choiceOf(host),
        JSON.stringify({ builds: [{ major: 18, bin, source: 'installed' }] }),
      );

    beforeAll(async () => {
      // micromamba needs this machine's certificates and proxies.
      const network = Object.entries(process.env).filter(([name]) =>
        /SSL|proxy|CA_BUNDLE/i.test(name),
      );
      // A PostgreSQL 18 on the PATH, such as one with Citus, would be preferred to the embedded one.
      const PATH = (process.env['PATH'] ?? '')
        .split(':')
        .filter(
          (folder) =>
            !/\) 18/.test(String(spawnSync(join(folder, 'postgres'), ['--version']).stdout)),
        )
        .join(':');
      cluster = await TestCluster.open({ env: { ...Object.fromEntries(network), PATH } });
      const [here] = await list();
      embedded = here!.builds.find(({ source }) => source === 'embedded')!.bin;
      await cluster.up(manifest(null));
      await sql(`create table words (word text collate "de-x-icu" primary key)`);
      await sql(`insert into words select md5(i::text) from generate_series(1, 1000) i`);
    });
    afterAll(() => cluster?.destroy());

    test('after a killed installation, two further ones install once, and a marked one is not found', async () => {
      const prefix = join(cluster.home, 'builds', 'postgresql-18');
      const killed = cluster.start(['engine', 'install', '18']);
      await expect.poll(() => existsSync(`${prefix}.partial`), { interval: 10 }).toBe(true);
      await killed.stop('SIGKILL');
      const both = await Promise.all([install(), install()]);
      expect(both.map(({ installed }) => installed).sort()).toEqual([false, true]);
      expect(both[0].build).toMatchObject({ bin: join(prefix, 'bin'), source: 'installed' });
      expect(both[0].build.tools).toContain('pg_upgrade');

      await writeFile(`${prefix}.partial`, '');
      expect((await list())[0]!.builds.map(({ bin }) => bin)).not.toContain(join(prefix, 'bin'));
      await rm(`${prefix}.partial`);
    }, 600_000);

    test('further extensions make another build, and leave the first as it is', async () => {
      const program = join(cluster.home, 'builds', 'postgresql-18', 'bin', 'postgres');
      const { ino, ctimeMs } = await stat(program);
      const { build } = await install('--with', 'pgvector');
      full = build.bin;
      expect(build.extensions.map(({ name }) => name)).toContain('vector');
      expect(await stat(program)).toMatchObject({ ino, ctimeMs });
      expect(await install()).toMatchObject({ installed: false, build: { bin: full } });
      expect(
        (await readdir(join(cluster.home, 'builds'))).filter((name) => name[0] !== '.'),
      ).toEqual(['postgresql-18', 'postgresql-18-pgvector']);
    }, 600_000);

    test('the cluster keeps the embedded build, also if an earlier release has created it', async () => {
      await cluster.must('down');
      await cluster.must('up');
      expect(await used()).toEqual([embedded, embedded]);
      await cluster.must('down');
      for (const host of ['h1', 'h2']) await rm(choiceOf(host));
      await cluster.must('up');
      expect(await used()).toEqual([embedded, embedded]);
      expect((await cluster.cli('doctor')).stdout).toContain(
        'embedded PostgreSQL serves cluster test,',
      );
    });

    test('a member is refused on a host that sorts differently, and named if the host joins later', async () => {
      await choose('h3', full);
      const refused = await cluster.cli('add', 'replica', '--host', 'h3');
      expect(refused.stderr).toMatch(/on h3: .* locale "de" .* \(public\.words_pkey\)/);
      expect(refused.code).toBe(3);
      await rm(choiceOf('h3'));
      expect((await cluster.group()).members).toHaveLength(2);

      await mkdir(agentDir(cluster.home, 'test', 'h4'), { recursive: true });
      await choose('h4', full);
      // Whether its agent has joined before the check decides between a refusal and a warning.
      const late = await up(manifest(null, 4, ['h1', 'h2', 'h4']));
      expect(late.stderr).toMatch(/on h4: .* \(public\.words_pkey\)/);
      await cluster.up(manifest(null, 4));
    });

    test('a change of build is refused, also while the cluster is down, until a person will reindex', async () => {
      const refused = await up(manifest(full, 4));
      expect(refused.stderr).toMatch(/on h1, h2: .* \(public\.words_pkey\)[^]*--will-reindex/);
      expect(refused.code).toBe(3);
      await cluster.must('down');
      const stopped = await up(manifest(full, 4));
      expect(stopped.stderr).toContain('start the cluster with its former manifest');
      expect(stopped.code).toBe(3);
      await cluster.up(manifest(null, 4));

      const accepted = await up(manifest(full, 4), '--will-reindex');
      expect(accepted.code, accepted.stderr).toBe(0);
      expect(await used()).toEqual([full, full]);
      const advised = [...accepted.stderr.matchAll(/`((?:REINDEX|ALTER) .*?)`/g)].map(
        ([, text]) => text!,
      );
      expect(advised).toHaveLength(2);
      for (const statement of advised) await sql(statement);
      await sql('create extension amcheck');
      await sql(`select bt_index_check('words_pkey', true)`);
    });

    test('no option leads back to a build that lacks an extension or lz4', async () => {
      await sql('create extension vector');
      await sql('create table notes (body text compression lz4)');
      const { stderr, code } = await up(manifest(embedded, 4), '--will-reindex');
      expect(stderr).toContain('lacks the extension vector');
      expect(stderr).toContain('without lz4, which is used by column public.notes.body');
      expect(code).toBe(3);
    });

    test('without engine.bin, the hosts find the installed build by themselves', async () => {
      await cluster.up(manifest(null, 4));
      expect(await used()).toEqual([full, full]);
    });
  },
);
