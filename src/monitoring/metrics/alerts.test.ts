/** The shipped rules and dashboard. promtool evaluates the rules on what renderMetrics() gives. */
import { readFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { runProgram } from '../../../test/support/program.ts';
import { down } from '../../decide/group/testing/build.ts';
import type { ProblemCode } from '../../system/event-kinds.ts';
import { renderMetrics, SERIES } from './render.ts';
import { ALERTS, NO_PROMETHEUS, QUERIES, samplesIn, shipped } from './testing/shipped.ts';
import { failOver, linkSites, minute, World } from './testing/world.ts';

/** The minute at which the alerts are looked at. It is later than every `for`. */
const NOW = 70;
const ERROR = { code: 'operation-failed', message: 'it has failed' } as const;

interface Case {
  fault?: (world: World) => unknown;
  /** The hosts that Prometheus can't scrape. */
  dead?: string[];
  /** All alerts that fire, without their prefix; one for each time that it is named. */
  fires: string;
}

function stopReplica({ reports }: World): void {
  Object.assign(reports.n2, down(true));
  reports.n1.followers.shift();
}

const CASES: Record<string, Case> = {
  'a healthy cluster': { fires: '' },
  'a healthy cluster with two sites and an old failover': {
    fault: (world) => [linkSites(world, true, 4_096), failOver(world, 5)],
    fires: '',
  },
  'a healthy group of two voters': {
    fault: ({ spec, record, reports }) => {
      record.voters = ['n1', 'n3'];
      record.members['n2']!.role = spec.members['n2']!.role = 'standby';
      reports.n1.followers[0]!.synchronous = false;
    },
    fires: '',
  },
  'a lost host': {
    fault: (world) => [stopReplica(world), world.cutOff.push('h2')],
    dead: ['h2'],
    fires: 'ScrapeFailed HostUnreachable GroupDegraded MemberDown NoSpareVoter',
  },
  'a host that is cut off from the others': {
    fault: ({ cutOff }) => cutOff.push('h2'),
    fires: 'HostUnreachable GroupDegraded MemberDown',
  },
  'no host answers': {
    dead: ['h1', 'h2', 'h3'],
    fires: 'NoHostAnswers ScrapeFailed ScrapeFailed ScrapeFailed',
  },
  'no majority': {
    fault: (world) => Object.assign(world, { hasLeader: false, holder: null }),
    dead: ['h1', 'h3'],
    fires: 'NoLeadingAgent NoPrimary ScrapeFailed ScrapeFailed',
  },
  'a dead primary': {
    fault: (world) => [Object.assign(world.reports.n1, down(false)), (world.holder = null)],
    fires: 'NoPrimary GroupDown MemberDown',
  },
  'a replica that is stopped on request': {
    fault: (world) => [stopReplica(world), (world.record.members['n2']!.stoppedSince = minute(0))],
    fires: 'GroupDegraded NoSpareVoter',
  },
  'a failover': { fault: (world) => failOver(world, NOW - 5), fires: 'Failover' },
  'a pause': { fault: ({ record }) => (record.pausedSince = minute(0)), fires: 'Paused' },
  'a silent site': {
    fault: (world) => linkSites(world, false, 2 ** 31),
    fires: 'PeerSiteUnreachable SiteLag',
  },
  'an old certificate': {
    fault: (world) => (world.expires = Date.parse(minute(20 * 1_440))),
    fires: 'CertificateExpires',
  },
  'a problem of a member': {
    fault: ({ reports }) =>
      reports.n2.problems.push({
        code: 'x' as ProblemCode,
        level: 'warning',
        message: '',
        hint: '',
        since: '',
      }),
    fires: 'MemberProblem GroupDegraded',
  },
  'a slot that is not lost yet': {
    fault: ({ reports }) =>
      reports.n1.problems.push({
        code: 'slot-at-risk',
        level: 'info',
        message: '',
        hint: '',
        since: '',
      }),
    fires: 'SlotAtRisk',
  },
  'lag in time': {
    fault: ({ reports: { n1, n2 } }) => {
      n1.lsn = '0/200';
      n2.lagMs = 90_000;
    },
    fires: 'ReplicationLag',
  },
  'lag in time and bytes': {
    fault: ({ reports: { n1, n2 } }) => {
      n1.lsn = n1.followers[1]!.flush = '1/0';
      n2.lagMs = 90_000;
    },
    fires: 'ReplicationLag',
  },
  'many connections': {
    fault: ({ reports }) => (reports.n1.activity = { ...reports.n1.activity!, backends: 90 }),
    fires: 'ConnectionsHigh',
  },
  'a long wait for a lock': {
    fault: ({ reports: { n1 } }) =>
      (n1.activity = { ...n1.activity!, waiting: 5, longWaits: { sessions: 5, longestMs: 9_000 } }),
    fires: 'LockWait',
  },
  'old multixact IDs': {
    fault: ({ reports: { n1 } }) => (n1.activity = { ...n1.activity!, multixactAge: 1.1e9 }),
    fires: 'WraparoundNear',
  },
  'very old transaction IDs': {
    fault: ({ reports: { n1 } }) => (n1.activity = { ...n1.activity!, xidAge: 1.8e9 }),
    fires: 'WraparoundNear WraparoundImminent',
  },
  'an old prepared transaction': {
    fault: (world) => (world.prepared = { count: 1, oldestSeconds: 90 }),
    fires: 'PreparedTransactionOld',
  },
  'a hung volume': { fault: (world) => (world.volume = null), fires: 'VolumeSilent VolumeSilent' },
  'a filling volume': {
    fault: (world) => (world.volume = { total: 100, free: 15 }),
    fires: 'VolumeFilling',
  },
  'a full volume': {
    fault: (world) => (world.volume = { total: 100, free: 2 }),
    fires: 'VolumeFilling VolumeFull',
  },
  'a full disk': { fault: (world) => (world.disk = { total: 100, free: 5 }), fires: 'DiskFilling' },
  'a failing archiver': {
    fault: ({ archive }) =>
      Object.assign(archive, { state: 'waiting', error: ERROR, behindMs: 6e5 }),
    fires: 'ArchiveStopped ArchiveLag GroupDegraded',
  },
  'no archiver': { fault: ({ record }) => (record.archive!.host = null), fires: 'ArchiveStopped' },
  'a gap': {
    fault: ({ archive, backups }) => {
      archive.gap = { timeline: 1, from: '0/10', to: '0/20' };
      backups.restorableFrom = null;
    },
    fires: 'ArchiveGap NotRestorable',
  },
  'failing backups': {
    fault: ({ backups }) =>
      Object.assign(backups, { overdue: true, errors: [{ task: 'backup', error: ERROR }] }),
    fires: 'BackupOverdue BackupTaskFailing',
  },
  'a failed test restore': {
    fault: ({ backups }) => (backups.test!.failure = 'an index is corrupt'),
    fires: 'TestRestoreFailed',
  },
  'no test restore for long': {
    fault: ({ backups }) => (backups.nextTest = minute(-2_000)),
    fires: 'TestRestoreOverdue',
  },
  'a dead router': {
    fault: (world) => [(world.router.pid = null), (world.tables = null)],
    fires: 'RouterDown GroupDegraded',
  },
  'waiting clients': {
    fault: ({ tables }) => Object.assign(tables!.pools[0]!, { cl_waiting: '3', maxwait: '4' }),
    fires: 'ClientsWaiting',
  },
};

const alertsOf = ({ fires }: Case): string[] =>
  (fires.match(/\w+/g) ?? []).map((name) => `Pgorbit${name}`);

const seriesIn = (query: string): string[] =>
  query.match(/\b(?:pgorbit|pgbouncer|patroni)_\w+/g) ?? [];

const IN_RULES = new Set(ALERTS.flatMap(({ expr }) => seriesIn(expr)));

/** What Prometheus would have scraped from all hosts until NOW. */
async function inputOf({ fault, dead = [] }: Case): Promise<object[]> {
  const world = new World();
  fault?.(world);
  const input = [];
  for (const facts of world.all()) {
    const isUp = !dead.includes(facts.host);
    const scraped = [...samplesIn(isUp ? await renderMetrics(facts) : '')].filter(([series]) =>
      IN_RULES.has(seriesIn(series)[0]!),
    );
    for (const [series, value] of [...scraped, ['up{}', Number(isUp)] as const])
      input.push({
        series: series.replace('{', `{job="pgorbit",instance="${facts.host}",`),
        values: `${value}+0x${NOW / 5}`,
      });
  }
  return input;
}

/** An alert counts only if it has every label that its texts show. */
const FIRING = ALERTS.map(({ alert, annotations }) => {
  const shown = [...JSON.stringify(annotations).matchAll(/\$labels\.(\w+)/g)];
  const labels = shown.map(([, label]) => `,${label}!=""`).join('');
  return `ALERTS{alertstate="firing",alertname="${alert}"${labels}}`;
}).join(' or ');

async function testOf([name, one]: [string, Case]): Promise<object> {
  const fired = alertsOf(one);
  const exp_samples = [...new Set(fired)].map((alert) => ({
    labels: `{alertname="${alert}"}`,
    value: fired.filter((other) => other === alert).length,
  }));
  return {
    name,
    interval: '5m',
    input_series: await inputOf(one),
    promql_expr_test: ['ALERTS', FIRING].map((alerts) => ({
      expr: `count by (alertname) (${alerts})`,
      eval_time: `${NOW}m`,
      exp_samples,
    })),
  };
}

describe.skipIf(NO_PROMETHEUS)(`promtool${NO_PROMETHEUS}`, () => {
  it('accepts the rules and the configuration', async () => {
    for (const [what, file] of [
      ['rules', 'alerts.yml'],
      ['config', 'prometheus.yml'],
    ] as const)
      expect(await runProgram('promtool', ['check', what, shipped(file)])).toMatchObject({
        code: 0,
      });
  });

  it('finds that each fault fires its alerts once, and no others', async () => {
    const dir = await mkdtemp(join(tmpdir(), 'pgorbit-alerts-'));
    onTestFinished(() => rm(dir, { recursive: true }));
    const file = join(dir, 'test.yml');
    const tests = await Promise.all(Object.entries(CASES).map(testOf));
    await writeFile(
      file,
      JSON.stringify({ rule_files: [shipped('alerts.yml')], evaluation_interval: '5m', tests }),
    );
    const { code, stderr } = await runProgram('promtool', ['test', 'rules', file]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  });
});

it('has a fault for every alert', () => {
  expect([...new Set(Object.values(CASES).flatMap(alertsOf))].sort()).toEqual(
    ALERTS.map(({ alert }) => alert).sort(),
  );
});

it('uses only series that the hosts give, in the rules and in the dashboard', () => {
  const used = [...IN_RULES, ...QUERIES.flatMap(seriesIn)];
  expect(used).toContain('pgbouncer_stats_queries_pooled_total');
  expect(used.filter((one) => !SERIES.some(({ name }) => name === one))).toEqual([]);
});

it('docs/metrics.md names every alert, and no other', () => {
  const page = readFileSync(new URL('../../../docs/metrics.md', import.meta.url), 'utf8');
  expect(page.match(/(?<=^\| `)Pgorbit\w+/gm)).toEqual(ALERTS.map(({ alert }) => alert));
});
