import { chmod, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { BuildVerdict, Needs } from '../../model/build.ts';
import { findEngine, listEngines, type Engine } from '../find.ts';
import { SqlSession } from '../sql.ts';
import { fullBuild, needingBuilds } from '../testing/full-builds.ts';
import { makeInstance, PASSWORD, type Instance } from '../testing/scratch.ts';
import { describeBuild } from './describe.ts';
import { judgeBuild, type JudgeOptions } from './judge.ts';
import { questionOf, readNeeds } from './needs.ts';

let home: string;
let embedded: Engine;
const instances: Instance[] = [];

beforeAll(async () => {
  home = await mkdtemp(join(tmpdir(), 'pgorbit-builds-'));
  await chmod(home, 0o755);
  embedded = (await listEngines(home)).find(({ source }) => source === 'embedded')!;
});
afterAll(async () => {
  for (const instance of instances) await instance.destroy();
  await rm(home, { recursive: true, force: true });
});

const full = (major: number): Promise<Engine> =>
  findEngine({ kind: 'postgres', version: major, bin: fullBuild(major) }, home);

/** The needs of a new database system after these statements. */
async function needsAfter(engine: Engine, statements: string[]): Promise<Needs> {
  const instance = await makeInstance(home, `n${instances.length}`, engine, { cgroup: false });
  instances.push(instance);
  await instance.start({ shared_preload_libraries: 'auto_explain' });
  await instance.ready();
  const sql = instance.connect();
  for (const statement of statements) await sql.query(statement, [], { timeoutMs: 60_000 });
  const target = { host: '127.0.0.1', port: instance.port, user: 'admin', password: PASSWORD };
  return readNeeds((database) => new SqlSession({ ...target, database, connectTimeoutMs: 60_000 }));
}

const judge = async (
  needs: Needs,
  engine: Engine,
  purpose: JudgeOptions['purpose'],
): Promise<BuildVerdict> =>
  judgeBuild(needs, await describeBuild(engine, questionOf(needs)), { purpose });

it('describes the embedded build, which has no pg_config', async () => {
  const locales = [
    { provider: 'icu', locale: 'de' },
    { provider: 'libc', locale: "no_SUCH'$$\n" },
  ] as const;
  const build = await describeBuild(embedded, { locales: [...locales], files: ['/no/such'] });
  expect(build).toMatchObject({
    tools: ['initdb', 'pg_ctl', 'postgres'],
    features: ['icu', 'ssl'],
    icu: '60',
    openssl: '1.1',
    locales: [
      { ...locales[0], available: true, version: '153.80' },
      { ...locales[1], available: false, version: null },
    ],
  });
  expect(build.extensions.find(({ name }) => name === 'hstore')?.versions).toContain('1.4');
  expect(build.libraries).toContain('pg_stat_statements');
  expect(build.libraries).not.toContain('/no/such');
});

const { name, skip } = needingBuilds('real builds', 15, 18);
describe.skipIf(skip)(`${name}`, () => {
  it('finds what the embedded build lacks for the data of a full one', async () => {
    const engine = await full(18);
    const needs = await needsAfter(engine, [
      'create extension hstore schema public',
      'create table public.t (a text compression lz4, b text collate "de-x-icu", j jsonb)',
      'create index plain on public.t (b)',
      `create index partial on public.t (j) where a collate "unicode" > 'm'`,
      'create table public.u (c text collate "sv-x-icu")',
      `create database "i c""u" template template0 locale_provider icu icu_locale 'fr'`,
      'create database closed allow_connections false',
      `alter role admin in database closed set session_preload_libraries = '$libdir/absent'`,
    ]);
    expect(needs.libraries.map((one) => one.name)).toEqual(['auto_explain', 'absent', 'hstore']);
    expect(needs.unread).toEqual(['database closed, which accepts no connections']);
    const own = await judge(needs, engine, 'join');
    expect(own.obstacles.map(({ code }) => code)).toEqual(['library-missing']);

    const { obstacles, warnings } = await judge(needs, embedded, 'replace');
    expect(obstacles.map(({ message }) => message)).toEqual([
      expect.stringContaining('session_preload_libraries of role admin in database closed'),
      expect.stringContaining('without lz4, which is used by column public.t.a'),
      expect.stringMatching(/locale "de" by version 153\.80 .*\(public\.plain\)/),
      expect.stringMatching(/locale "und" .*\(public\.partial\)/),
    ]);
    expect(warnings.map(({ message }) => message)).toEqual([
      expect.stringMatching(/locale "fr" .* no index .* database i c"u/),
      expect.stringMatching(/locale "sv" .* no index/),
      expect.stringContaining('database closed'),
    ]);
  });

  it('judges a major upgrade', async () => {
    const old = await full(15);
    const needs = await needsAfter(old, [
      'create extension pg_stat_statements schema public',
      'create extension adminpack',
      'create table public.t (b text collate "de-x-icu" primary key)',
    ]);
    expect(await judge(needs, old, 'join')).toEqual({ obstacles: [], warnings: [] });
    const { obstacles } = await judge(needs, embedded, 'upgrade');
    expect(obstacles.map(({ code }) => code)).toEqual(['extension-missing', 'collation-version']);
  });
});
