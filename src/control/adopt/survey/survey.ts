/** Looks at a server before it is adopted. Changes nothing, neither there nor here. */
import { hasProxy } from '../../../engine/routed-rules.ts';
import { refuseAll } from '../../../common/checks/machine.ts';
import { shownServer } from '../../../engine/foreign/server.ts';
import { candidatesOf } from '../../../engine/foreign/uri.ts';
import { inSession, type Sql } from '../../../engine/sql.ts';
import { requireName } from '../../../manifest/names.ts';
import type { SourceConfiguration, SourceServer } from '../../../model/adoption.ts';
import { hasCode } from '../../../system/errors.ts';
import { isLocal } from '../../../wire/remote-tls.ts';
import { type Manifest, type ManifestInput, parseManifest } from '../../change/manifest.ts';
import type { Control } from '../../../common/control.ts';
import { type AccessPlan, planAccess } from './access.ts';
import { configurationOf } from './changes.ts';
import { reach, type Reached, replicationObstacle, sessionOn } from './connect.ts';
import type { Difference, Obstacle, Remark, SourceFacts } from './facts.ts';
import { checkHosts, needsOf } from './hosts.ts';
import { firstObstacles, judgeSource } from './judge.ts';
import { DEFAULT_NAME, defaultTopology } from './manifest.ts';
import { onlyGroup, planManifest } from './plan.ts';
import { filesOf, readFacts, readSettings } from './read.ts';
import { readRules } from './rule-files.ts';
import type { SourceSettings } from './settings.ts';

export interface SurveyRequest {
  /** A connection string of libpq. */
  uri: string;
  /** The user's manifest. Its topology and its settings take precedence. */
  manifest?: ManifestInput | undefined;
  /** The name of the new cluster. The default is that in the manifest, or `adopted`. */
  name?: string | undefined;
}

/** What may be shown, also with --json. */
export interface SurveyReport {
  cluster: string;
  /** The slot that the move creates on the source. */
  slot: string;
  /** Null if an obstacle has ended the survey early. */
  facts: SourceFacts | null;
  obstacles: Obstacle[];
  warnings: Remark[];
  differences: Difference[];
  /** The text of the manifest; null like `facts`. */
  manifest: string | null;
}

export interface Survey {
  report: SurveyReport;
  /** Null if there is an obstacle. */
  ready: Ready | null;
}

/** What a move needs. `server` has the password. */
export interface Ready {
  server: SourceServer;
  facts: SourceFacts;
  manifest: Manifest;
  configuration: SourceConfiguration;
}

const adoptionSlot = (cluster: string): string => `pgorbit_adopt_${cluster.replaceAll('-', '_')}`;

/**
 * Finds all obstacles at once, as far as the source lets it.
 * @throws `usage` or `manifest-invalid` if the request itself is wrong
 */
export async function surveySource(control: Control, request: SurveyRequest): Promise<Survey> {
  const { env, cwd, progress } = control;
  if (request.name !== undefined) requireName(request.name, 'cluster', '--cluster');
  const base = parseManifest(
    request.manifest ?? {
      text: defaultTopology(request.name ?? DEFAULT_NAME),
      shown: 'the default manifest',
      source: null,
      baseDir: cwd,
    },
  );
  onlyGroup(base);
  const cluster = request.name ?? base.spec.cluster;
  const hosts = await candidatesOf(request.uri, { env, cwd, warn: (text) => progress.warn(text) });
  const report: SurveyReport = {
    cluster,
    slot: adoptionSlot(cluster),
    facts: null,
    obstacles: [],
    warnings: [],
    differences: [],
    manifest: null,
  };
  progress.step('examine the source');
  const reached = await reach(hosts);
  if (Array.isArray(reached)) {
    progress.done();
    return { report: { ...report, obstacles: reached }, ready: null };
  }
  const { server } = reached;
  const where = shownServer(server);
  report.obstacles.push(...firstObstacles({ ...reached, where, user: server.user }));
  const isReadable = report.obstacles.every(({ kind }) => kind === 'standby');
  const refused = await replicationObstacle(reached);
  if (refused !== null) report.obstacles.push(refused);
  const found = isReadable ? await examine(control, reached, base, report) : null;
  progress.done(`PostgreSQL ${reached.version} at ${where}`);
  if (found === null || report.obstacles.length > 0) return { report, ready: null };
  return { report, ready: { ...found, server } };
}

/** Fills in the report. */
async function examine(
  control: Control,
  reached: Reached,
  base: Manifest,
  report: SurveyReport,
): Promise<Omit<Ready, 'server'>> {
  const { server } = reached;
  return inSession(sessionOn(server), async (sql) => {
    const settings = await readSettings(server, sql);
    const facts = await readFacts(reached, sql, settings);
    const access = await readAccess(sql, settings);
    const planned = planManifest({ base, cluster: report.cluster, facts, settings, access });
    const { manifest, differences } = planned;
    const group = onlyGroup(manifest);
    const ofSource = judgeSource({
      facts,
      settings,
      slot: report.slot,
      platform: `${process.platform} ${process.arch}`,
      methods: access.methods,
      admitsLocal: access.admitsLocal,
      restricts: access.restricts,
      hasRouter: group.router != null,
      exemptsHosts: hasProxy(group) && manifest.spec.enforceHba === false,
      becomesUnreachable:
        !isLocal(server.host) &&
        Object.values(manifest.spec.hosts).every(({ address }) => isLocal(address)),
    });
    const needs = await needsOf(server, group);
    const ofHosts = await checkHosts(control, manifest.spec, group, facts, needs);
    report.obstacles.push(...ofSource.obstacles, ...planned.obstacles, ...ofHosts.obstacles);
    report.warnings.push(...ofSource.warnings, ...ofHosts.warnings);
    Object.assign(report, { facts, differences, manifest: manifest.text });
    return { facts, manifest, configuration: configurationOf(facts.major, settings, access) };
  });
}

export async function readConfiguration(
  server: SourceServer,
  sql: Sql,
  major: number,
): Promise<SourceConfiguration> {
  const settings = await readSettings(server, sql);
  return configurationOf(major, settings, await readAccess(sql, settings));
}

async function readAccess(sql: Sql, settings: SourceSettings): Promise<AccessPlan> {
  const files = filesOf(sql);
  const [hba, ident] = ['hba_file', 'ident_file'].map((name) => settings.get(name)!.value);
  try {
    // PostgreSQL runs without pg_ident.conf.
    const mappings = (await files.read(ident!)) === null ? [] : await readRules(files, ident!);
    return planAccess(await readRules(files, hba!), mappings);
  } catch (error) {
    if (!hasCode(error, 'operation-failed')) throw error;
    return { ...planAccess([], []), obstacles: [{ kind: 'rule', ...error.toReport() }] };
  }
}

/** Returns what a move needs, or throws one error that lists all obstacles. */
export function requireReady({ report, ready }: Survey): Ready {
  refuseAll(report.obstacles);
  return ready!;
}
