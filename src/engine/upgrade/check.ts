/** Checks whether a running primary can be upgraded, and creates the new database system. */
import { WARNING_NOTE, type UpgradedData } from '../../model/upgrade.ts';
import { readControlFile } from '../control.ts';
import { knowsColumnVersions, type Edits } from './catalogs.ts';
import {
  dataObstacles,
  isOutside,
  mendedNotes,
  notesOf,
  refusal,
  roomObstacles,
  versionObstacles,
  type Circumstances,
} from './findings.ts';
import type { Progress, Site, UpgradeJob } from './job.ts';
import { liveCheck } from './live-check.ts';
import { migrationNotes } from './migration.ts';
import {
  configureSystem,
  createSystem,
  initdbOptions,
  refusedRules,
  refusedSettings,
  settingLines,
} from './new-system.ts';
import { isolate } from './server.ts';
import { surveyPrimary, type Survey } from './survey.ts';
import { trySchema } from './trial.ts';

/** With less free space, the new system is not even created for the other checks. */
const LEAST_ROOM = 128 * 2 ** 20;

export interface Checked {
  survey: Survey;
  /** Whether the data are copied, because a clone would be impossible or incomplete. */
  copies: boolean;
  /** Whether they follow the primary as a twin. */
  twin: boolean;
  edits: Edits;
  data: UpgradedData;
}

/** @throws one error that lists all obstacles */
export async function checkUpgrade(
  job: UpgradeJob,
  site: Site,
  tell: (progress: Progress) => void,
): Promise<Checked> {
  const { running, new: build } = job.builds;
  const { dataDir } = job.primary;
  tell({ doing: 'check the databases', detail: '' });
  const survey = await surveyPrimary(job);
  const copies = !job.clones || survey.tablespaces.some(isOutside);
  const twin = copies || job.isOnStorageHost;
  const { room } = job;
  const dropsColumnVersions =
    (await knowsColumnVersions(running)) && !(await knowsColumnVersions(build));
  const circumstances: Circumstances = {
    oldMajor: running.major,
    newMajor: build.major,
    copies,
    twin,
    isOlderRelease: dropsColumnVersions,
    room,
  };
  const obstacles = [
    ...roomObstacles(survey, circumstances),
    ...dataObstacles(survey, circumstances),
    ...(dropsColumnVersions ? versionObstacles(survey.databases, build.major) : []),
  ];
  if (room.disk.freeBytes < LEAST_ROOM) throw refusal(obstacles, build.version);

  tell({ doing: `create a database system of PostgreSQL ${build.version}`, detail: '' });
  const control = await readControlFile(dataDir);
  await createSystem(build, site, initdbOptions(survey, control, build.major));
  obstacles.push(...(await refusedRules(build, site, survey.hbaFile)));
  const refused = await refusedSettings(job, survey, site);
  obstacles.push(...refused.obstacles);
  await configureSystem(job, survey, site, refused.names);
  const altered = Object.entries(survey.autoSettings).filter(([name]) => !refused.names.has(name));
  await isolate(site.new, build.major, settingLines(Object.fromEntries(altered)));

  tell({ doing: 'run pg_upgrade --check', detail: '' });
  const warnings: string[] = [];
  const failed = await liveCheck(job, survey, site, (text) => warnings.push(text));
  const isKnown =
    survey.preparedTransactions.length > 0 && failed?.text.includes('prepared transactions');
  if (failed !== null && !isKnown) obstacles.push(failed);
  if (obstacles.length > 0) throw refusal(obstacles, build.version);

  const doing = 'try the schema on the new version';
  // A rehearsal does that anyway.
  const trial = job.rehearse
    ? null
    : await trySchema(job, survey, site, (detail) => tell({ doing, detail }));
  if (trial !== null && trial.obstacles.length > 0) throw refusal(trial.obstacles, build.version);

  const { systemIdentifier } = await readControlFile(site.new);
  const disowns = survey.databases.filter((one) => one.usesOwnObjects).map(({ name }) => name);
  const notes = [
    ...notesOf(survey, circumstances),
    ...migrationNotes(survey.databases, running.major, build.major),
    ...mendedNotes(survey.databases, running.version, build.version),
    ...(trial?.notes ?? []),
    ...warnings.map((message) => ({ code: WARNING_NOTE, message })),
  ];
  return {
    survey,
    copies,
    twin,
    edits: { dropsColumnVersions, disowns },
    data: { systemIdentifier, from: running.version, to: build.version, notes },
  };
}
