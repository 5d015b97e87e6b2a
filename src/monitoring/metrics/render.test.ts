import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { runProgram } from '../../../test/support/program.ts';
import { down } from '../../decide/group/testing/build.ts';
import type { ProblemCode } from '../../system/event-kinds.ts';
import type { MetricFacts } from './facts.ts';
import { renderMetrics, SERIES } from './render.ts';
import { NO_PROMETHEUS, samplesIn } from './testing/shipped.ts';
import { failOver, linkSites, minute, World } from './testing/world.ts';

/** The values of a host by series. The labels that all series of its only member have are left out. */
async function valuesOf(facts: MetricFacts): Promise<Record<string, number>> {
  const page = (await renderMetrics(facts))
    .replaceAll(/\b(?:cluster|scope|name|group|router)="[^"]*",?/g, '')
    .replaceAll(/^(pgorbit_member_\w+\{.*)member="\w+",?/gm, '$1')
    .replaceAll(/^(?!pgorbit_cluster)(.*)host="\w+",?/gm, '$1')
    .replaceAll('{}', '');
  return Object.fromEntries(samplesIn(page));
}

const namesOf = async (facts: MetricFacts): Promise<string[]> =>
  Object.keys(await valuesOf(facts)).map((series) => series.split('{')[0]!);

/** A cluster that has every series on some host. */
function fullWorld(): World {
  const world = new World();
  linkSites(world, true, 0);
  failOver(world, 5);
  world.spec.sharding = { engine: 'postgres', datanodes: ['main'], coordinators: {} };
  world.backups.marks = { from: minute(4), until: minute(9), problem: null };
  world.reports.n2.problems = [
    { code: 'x' as ProblemCode, level: 'info', message: '', hint: '', since: '' },
  ];
  return world;
}

describe('a host in touch', () => {
  it('gives its primary, its router and the group', async () => {
    expect(await valuesOf(fullWorld().facts('h1'))).toMatchObject({
      pgorbit_group_healthy: 1,
      pgorbit_group_voters: 3,
      pgorbit_group_acknowledgements_needed: 1,
      pgorbit_group_failovers_total: 1,
      'pgorbit_group_primary_change_duration_seconds{kind="failover",term="2",from="n2",to="n1"}': 1.25,
      'pgorbit_member_info{role="primary",state="running",version="18.4"}': 1,
      pgorbit_member_acknowledging_voters: 2,
      pgorbit_member_wal_written_bytes_total: 256,
      pgorbit_member_commits_total: 70,
      'pgorbit_member_retained_wal_bytes{follower="n2"}': 64,
      patroni_primary: 1,
      patroni_replica: 0,
      patroni_xlog_location: 256,
      patroni_xlog_replayed_location: 0,
      patroni_postgres_server_version: 180_004,
      patroni_postmaster_start_time: 60,
      pgorbit_router_clients: 4,
      pgorbit_router_server_connections: 3,
      'pgbouncer_pools_client_active_connections{database="shop",user="app"}': 4,
      'pgbouncer_stats_client_wait_seconds_total{database="shop"}': 0.5,
    });
  });

  it('gives the range of the marks of a sharded cluster, also when they have stopped', async () => {
    const world = fullWorld();
    world.backups.marks!.problem = 'EACCES';
    expect(await valuesOf(world.facts('h3'))).toMatchObject({
      pgorbit_backup_restorable: 0,
      pgorbit_backup_restorable_from_timestamp_seconds: 240,
      pgorbit_backup_restorable_until_timestamp_seconds: 540,
    });
  });

  it('gives a replica with its lag', async () => {
    const world = new World();
    world.reports.n1.lsn = '1/100';
    world.reports.n2.lagMs = 1_500;
    expect(await valuesOf(world.facts('h2'))).toMatchObject({
      pgorbit_member_lag_bytes: 2 ** 32,
      pgorbit_member_lag_seconds: 1.5,
      patroni_primary: 0,
      patroni_replica: 1,
      patroni_quorum_standby: 1,
      patroni_xlog_location: 0,
      patroni_xlog_replayed_location: 256,
    });
  });

  it("gives a logger without Patroni's series, and its archive and backups", async () => {
    const facts = new World().facts('h3');
    expect(await valuesOf(facts)).toMatchObject({
      pgorbit_member_running: 1,
      pgorbit_member_wal_position_bytes: 256,
      pgorbit_archive_streaming: 1,
      pgorbit_archive_gap: 0,
      pgorbit_backup_last_timestamp_seconds: 180,
      pgorbit_test_restore_duration_seconds: 2.5,
    });
    expect((await namesOf(facts)).filter((name) => name.startsWith('patroni_'))).toEqual([]);
  });

  it('names the repository if the group has several', async () => {
    const world = new World();
    const first = world.record.archive!;
    world.record.otherArchives = [{ ...first, to: '/far', epoch: 2 }];
    const facts = world.facts('h3');
    const failing = { ...facts.archives[0]!, index: 1, epoch: 2, state: 'waiting' } as const;
    expect(await valuesOf({ ...facts, archives: [...facts.archives, failing] })).toMatchObject({
      [`pgorbit_archive_streaming{repository="${first.to}"}`]: 1,
      'pgorbit_archive_streaming{repository="/far"}': 0,
    });
  });

  it('repeats only the series of the cluster and its groups', async () => {
    const pages = await Promise.all(
      fullWorld()
        .all()
        .map((facts) => renderMetrics(facts)),
    );
    const all = pages.flatMap((page) => [...samplesIn(page).keys()]);
    for (const series of all)
      expect([series, all.filter((one) => one === series).length]).toEqual([
        series,
        /^pgorbit_(cluster|group)_/.test(series) ? 3 : 1,
      ]);
  });
});

describe('what is not known is left out', () => {
  it('without a leading agent, while the rest stays', async () => {
    const world = new World();
    const before = await namesOf(world.facts('h2'));
    world.hasLeader = false;
    const after = await namesOf(world.facts('h2'));
    const lost = new Set(before.filter((name) => !after.includes(name)));
    expect([...lost].filter((name) => !/^pgorbit_(cluster|group)_/.test(name))).toEqual(
      SERIES.filter(
        ({ name, help }) => help.includes('Needs a leading') && before.includes(name),
      ).map(({ name }) => name),
    );
    expect(after.filter((name) => /^pgorbit_(cluster|group)_/.test(name))).toEqual([
      'pgorbit_group_info',
      'pgorbit_group_term',
      'pgorbit_group_failovers_total',
      'pgorbit_group_switchovers_total',
    ]);
  });

  it('for a replica that does not stream, whose lag would seem to be 0', async () => {
    const world = new World();
    world.reports.n2.streamingFrom = null;
    expect(await namesOf(world.facts('h2'))).not.toContain('pgorbit_member_lag_seconds');
  });

  it('for a router that does not answer', async () => {
    const world = new World();
    world.tables = null;
    const values = Object.entries(await valuesOf(world.facts('h1')));
    expect(Object.fromEntries(values.filter(([name]) => /bouncer|router/.test(name)))).toEqual({
      pgorbit_router_up: 1,
      pgbouncer_up: 0,
      pgbouncer_config_max_client_connections: world.spec.router!.clients,
    });
  });

  it('for an archiver that has been replaced', async () => {
    const world = new World();
    world.record.archive!.epoch = 2;
    expect(await renderMetrics(world.facts('h3'))).not.toMatch(/pgorbit_(archive|backup)_/);
  });

  it('for a member that has been removed', async () => {
    const world = new World();
    expect(await renderMetrics(world.facts('h2'))).toContain('"n2"');
    delete world.record.members['n2'];
    delete world.spec.members['n2'];
    for (const facts of world.all()) expect(await renderMetrics(facts)).not.toContain('"n2"');
  });
});

describe("Patroni's roles follow the lease", () => {
  it('of a server that accepts writes', async () => {
    const world = new World();
    world.holder = null;
    expect(await valuesOf(world.facts('h1'))).toMatchObject({
      'pgorbit_member_info{role="demoted",state="running",version="18.4"}': 1,
      pgorbit_member_leader: 0,
      patroni_primary: 0,
      patroni_replica: 0,
    });
  });

  it('on a standby site', async () => {
    const world = new World();
    Object.assign(world.record, { standbySite: true, primary: 'n2' });
    world.holder = 'n2';
    expect(await valuesOf(world.facts('h2'))).toMatchObject({
      pgorbit_member_leader: 1,
      patroni_standby_leader: 1,
      patroni_primary: 0,
      patroni_replica: 0,
    });
  });

  it('and a stopped server has none', async () => {
    const world = new World();
    Object.assign(world.reports.n2, down(true));
    expect(await valuesOf(world.facts('h2'))).toMatchObject({
      patroni_postgres_running: 0,
      patroni_postgres_state: 12,
      patroni_replica: 0,
      patroni_quorum_standby: 0,
    });
  });
});

it("gives only Patroni's series of one member for its own port", async () => {
  const world = new World();
  world.reports.n2.host = 'h1';
  const page = await renderMetrics(world.facts('h1'), { group: 'main', member: 'n2' });
  expect(page).toContain('patroni_replica{scope="test/main",name="n2"} 1\n');
  for (const series of samplesIn(page).keys()) expect(series).toMatch(/^patroni_\w+\{.*"n2"\}$/);
});

it('keeps series of the last five changes of a primary', async () => {
  const world = new World();
  for (let i = 0; i < 9; i += 1) failOver(world, i);
  const page = await renderMetrics(world.facts('h1'));
  expect([...page.matchAll(/duration.*term="(\d+)"/g)].map(([, term]) => Number(term))).toEqual([
    6, 7, 8, 9, 10,
  ]);
});

it('escapes the names of databases, and shows no settings or paths', async () => {
  const world = fullWorld();
  world.tables!.pools[0]!['database'] = 'a"} 1\npatroni_primary{x="\\';
  world.spec.settings['primary_conninfo'] = 'password=secret';
  const pages = (await Promise.all(world.all().map((facts) => renderMetrics(facts)))).join('');
  expect(pages).toContain(String.raw`database="a\"} 1\npatroni_primary{x=\"\\",user="app"} 4`);
  expect(pages).not.toMatch(/secret|"\/backups|"\/volume/);
});

it('gives every series on some host', async () => {
  const ill = fullWorld();
  ill.reports.n2.problems[0]!.level = 'warning';
  expect(await valuesOf(ill.facts('h1'))).toMatchObject({
    'pgorbit_group_reason{code="member-problem"}': 1,
  });
  const given = new Set((await Promise.all(ill.all().map(namesOf))).flat());
  expect([...given].sort()).toEqual(SERIES.map(({ name }) => name).sort());
});

it.skipIf(NO_PROMETHEUS)(`passes promtool check metrics${NO_PROMETHEUS}`, async () => {
  const world = fullWorld();
  world.tables!.stats[0]!['database'] = '"\\\n数据';
  for (const facts of world.all()) {
    const input = await renderMetrics(facts);
    const ended = await runProgram('promtool', ['check', 'metrics'], { input });
    expect(ended).toMatchObject({ code: 0, stderr: '' });
  }
});

it('docs/metrics.md has every series with its labels and help, and no other', () => {
  const page = readFileSync(new URL('../../../docs/metrics.md', import.meta.url), 'utf8');
  const documented = page.split(/^Common labels: /m).flatMap((table) => {
    const common = table.split('\n')[0]!.match(/\w+/g) ?? [];
    const row = /^\| `((?:pgorbit|pgbouncer|patroni)_\w+)(?:\{(.*?)\})?` \| (.*) \|$/gm;
    return [...table.matchAll(row)].map(([, name, own, help]) => ({
      name,
      labels: [...common, ...(own?.split(',') ?? [])],
      help,
    }));
  });
  expect(documented).toEqual(SERIES.map(({ name, labels, help }) => ({ name, labels, help })));
});
