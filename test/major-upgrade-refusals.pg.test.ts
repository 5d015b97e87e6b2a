/** What `pgorbit upgrade --major` refuses, and its rehearsal. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { MajorOutcome } from '../src/control/operate/major-upgrade.ts';
import { lacksColumnVersions, needingBuilds } from '../src/engine/testing/full-builds.ts';
import type { TestCluster } from './support/cluster.ts';
import { OLD_BIN, UPGRADE } from './support/major-upgrade.ts';
import {
  ask,
  expectRefusal,
  expectWhole,
  fill,
  openCluster,
  settings,
} from './support/sample-cluster.ts';

let cluster: TestCluster;

const suite = needingBuilds('before a major upgrade', 15, 18);

describe.skipIf(suite.skip)(`${suite.name}`, () => {
  beforeAll(async () => {
    cluster = await openCluster();
    const { firstPort } = cluster;
    await fill(`cluster: test
engine: { version: 15 }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  main:
    storage: local
    settings: ${JSON.stringify(settings)}
    members: { n1: { host: h1, role: primary, port: ${firstPort + 20} } }
`);
  });
  afterAll(() => cluster?.destroy());

  test('names what stands in the way, and changes nothing', async () => {
    const { pid } = await cluster.primary();
    await expectRefusal(['upgrade', '--rollback'], 'has kept no data');
    await expectRefusal(['upgrade', '--major', '18', '--bin', OLD_BIN], 'contains PostgreSQL 15');
    await ask("begin; create table held (); prepare transaction 'forgotten'");
    await expectRefusal(UPGRADE, 'forgotten');
    await ask("rollback prepared 'forgotten'");
    await ask('create extension adminpack');
    await expectRefusal(UPGRADE, 'adminpack');
    await ask('drop extension adminpack');
    await ask("select pg_create_logical_replication_slot('feed', 'pgoutput')");
    await expectRefusal(UPGRADE, '--accept-loss');
    await ask("select pg_drop_replication_slot('feed')");
    expect((await cluster.primary()).pid).toBe(pid);
  });

  test('refuses a release that is too old for composite values', async ({ skip }) => {
    skip(!(await lacksColumnVersions()), 'needs PostgreSQL 15.20 or later, and 18.6 or earlier');
    await ask('create type address as (zip int); create table customers (home address)');
    await expectRefusal(UPGRADE, /public\.customers\.home in postgres: .* PostgreSQL 18\.7/);
    await ask('drop table customers');
  });

  test('asks for --will-reindex if searches in an ICU database would miss rows', async () => {
    const schema = `create extension pg_trgm;
      create table notes (x text collate "C" unique, words tsvector);
      create index by_word on notes using gin (to_tsvector('simple', x));
      create index by_trigram on notes using gin (x gin_trgm_ops)`;
    await ask("create database icu template template0 locale_provider icu icu_locale 'de'");
    await ask('create database libc');
    for (const database of ['icu', 'libc'])
      await cluster.must('sql', '--db', database, '-c', schema);
    await expectRefusal(
      UPGRADE,
      /: column public.notes.words in icu, index public.by_trigram in icu, index public.by_word in icu\. [^]*--will-reindex/,
    );
    await ask('drop database icu');
  });

  test('rehearses without stopping anything', async () => {
    const pids = await cluster.pids();
    const { groups } = await cluster.must<MajorOutcome>(...UPGRADE, '--rehearse');
    expect(groups[0]!.rehearsal!.pauseMs).toBeGreaterThan(0);
    expect(await cluster.pids()).toEqual(pids);
    await expectWhole(15);
  });

  test('upgrades the same indexes in a libc database without --will-reindex', async () => {
    await cluster.must(...UPGRADE);
    await expectWhole(18);
  });
});
