/**
 * `pgorbit upgrade --major`, `--rehearse` and `--rollback`, one group after the other. The agents do
 * the work, so a command that is run again waits for what is in progress, and skips what is done.
 */
import { resolve } from 'node:path';
import { requireRelease } from '../../contract/release.ts';
import { unhealthy } from '../../decide/cluster/health.ts';
import { groupAmong } from '../../decide/cluster/names.ts';
import { manifestLags, whyNoUpgrade } from '../../decide/cluster/restore.ts';
import { joinVerdicts, judgeProcessor, requireFit } from '../../engine/builds/judge.ts';
import { readNeeds } from '../../engine/builds/needs.ts';
import { SqlSession } from '../../engine/sql.ts';
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import type { BuildVerdict } from '../../model/build.ts';
import type { PreparedData, RestoreAction, RestoreStatus } from '../../model/restore.ts';
import type { EngineSpec } from '../../model/spec.ts';
import {
  MIGRATION_NOTE,
  REINDEX_NOTE,
  WARNING_NOTE,
  type UpgradedData,
} from '../../model/upgrade.ts';
import { hasCode, PgorbitError, toReport } from '../../system/errors.ts';
import { same } from '../../system/same.ts';
import { checkBuilds } from '../builds/check.ts';
import { record } from '../change/apply.ts';
import { withLockWhenFree } from '../change/lock.ts';
import { type Cluster, withCluster } from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { readApplied } from '../../common/client/admin.ts';
import { bySocket, fetchLogins } from '../../common/client/access.ts';
import { awaitReclones } from '../observe/reclones.ts';
import { awaitReconnects } from '../observe/reconnects.ts';
import { checkedStatus, waitFor } from '../observe/wait.ts';
import { awaitedAfterSwitch, followSwitch } from './switch-data.ts';
import { COPY_TIMEOUT_MS } from '../observe/follow.ts';

const CONNECT_MS = 30_000;

export interface MajorOptions {
  major: number;
  bin?: string | undefined;
  rehearse?: boolean | undefined;
  acceptLoss?: boolean | undefined;
  willReindex?: boolean | undefined;
  jobs?: number | undefined;
}

export interface MajorOutcome {
  /** The groups that this command has upgraded, rehearsed or rolled back. */
  groups: ({ group: string } & Partial<UpgradedData>)[];
  status: StatusDocument;
}

interface Run {
  control: Control;
  cluster: Cluster;
  deadline: Deadline;
}

export function upgradeMajor(control: Control, options: MajorOptions): Promise<MajorOutcome> {
  const { major, bin, rehearse, jobs } = options;
  const engine = {
    kind: 'postgres',
    version: major,
    bin: bin === undefined ? null : resolve(control.cwd, bin),
  } satisfies EngineSpec;
  const action: RestoreAction = {
    do: 'upgrade',
    engine,
    ...(rehearse === true && { rehearse }),
    ...(jobs !== undefined && { jobs }),
  };
  const isWanted = (restore: RestoreStatus): boolean =>
    rehearse !== true && restore.purpose === 'upgrade' && same(restore.engine, engine);
  return eachGroup(control, rehearse !== true, async (run, name) => {
    const recloned = (): Promise<void> =>
      awaitReclones(control, run.cluster, (one) => one.group === name);
    await recloned();
    const group = await settled(run, name, isWanted);
    if (group.restore === undefined || !isWanted(group.restore)) {
      if (group.major === major) return null;
      const current = await awaitReconnects(control, run.cluster, run.deadline, group);
      refuseUnready(current, major);
      await check(run, current, engine, options);
      await recloned();
    }
    const { result } = await carryOut(run, group, action, isWanted, (prepared) =>
      approve(control, prepared, options),
    );
    if (result.upgrade?.rehearsal) await warnOfWait(run, name, result.upgrade.rehearsal.pauseMs);
    return result.upgrade ?? {};
  });
}

export function rollBack(control: Control, acceptLoss: boolean): Promise<MajorOutcome> {
  const isWanted = ({ purpose }: RestoreStatus): boolean => purpose === 'rollback';
  return eachGroup(control, true, async (run, name) => {
    const { restore } = groupAmong((await run.cluster.status()).groups, name);
    if (restore?.purpose === 'upgrade') await ask(run, name, { do: 'cancel', id: restore.id });
    // The agents say whether a switch that can't be completed gives way.
    const group = await settled(run, name, (now, { members }) => {
      const { state, error } = members.find((one) => one.name === now.member) ?? {};
      return isWanted(now) || (now.step === 'switch' && (state === 'unknown' || error != null));
    });
    if (group.upgradedFrom === undefined && !(group.restore && isWanted(group.restore))) {
      const { groups } = await run.cluster.status();
      // The agents refuse, unless an upgrade has failed or has been rolled back already.
      if (groups.some(hasTriedUpgrade)) return null;
    }
    // A preparation that has begun may have been asked for with another answer to --accept-loss.
    const joins = (now: RestoreStatus): boolean => isWanted(now) && now.step !== 'prepare';
    await carryOut(run, group, { do: 'rollback', acceptLoss }, joins);
    return {};
  });
}

const hasTriedUpgrade = ({ upgradedFrom, results }: GroupStatus): boolean =>
  upgradedFrom !== undefined ||
  results.some(({ kind }) => kind === 'upgrade' || kind === 'rollback');

/** @param work returns null for a group that needs nothing */
function eachGroup(
  control: Control,
  changes: boolean,
  work: (run: Run, group: string) => Promise<Partial<UpgradedData> | null>,
): Promise<MajorOutcome> {
  return withCluster(control, async (cluster) => {
    const run = { control, cluster, deadline: new Deadline(control, COPY_TIMEOUT_MS) };
    const before = await cluster.status();
    requireRelease(before.agents, 'restore-in-place', 'a major upgrade');
    const refusal = whyNoUpgrade((await cluster.document()).spec, before.site !== undefined);
    if (refusal !== null) throw refusal;
    const groups: MajorOutcome['groups'] = [];
    for (const { name: group } of before.groups) {
      const done = await work(run, group);
      if (done !== null) groups.push({ group, ...done });
    }
    const hasUpgraded = groups.some(({ to }) => to !== undefined);
    const status = changes ? await awaitRest(run, hasUpgraded) : await cluster.status();
    control.progress.done();
    control.progress.background = undefined;
    if (changes) requireNoRollback({ groups, status });
    return { groups, status };
  });
}

/** Another command can roll an upgrade back while this one waits for the members. */
function requireNoRollback({ groups, status }: MajorOutcome): void {
  for (const { group, from = '' } of groups) {
    const { major, results } = groupAmong(status.groups, group);
    if (major === Number.parseInt(from, 10) && results.some(({ kind }) => kind === 'rollback'))
      throw new PgorbitError(
        'operation-failed',
        `group ${group} runs PostgreSQL ${major} again, because another command has rolled the upgrade back`,
        { hint: '`pgorbit events` shows what happened; run this command again to upgrade' },
      );
  }
}

/** Waits while the group switches its data for another purpose. */
async function settled(
  { control, cluster, deadline }: Run,
  name: string,
  goesOn: (restore: RestoreStatus, group: GroupStatus) => boolean,
): Promise<GroupStatus> {
  const status = await waitFor(control, cluster, deadline, `for group ${name}`, ({ groups }) => {
    const group = groupAmong(groups, name);
    const { restore } = group;
    return restore === undefined || restore.step === 'prepare' || goesOn(restore, group)
      ? []
      : [restore.doing];
  });
  return groupAmong(status.groups, name);
}

function refuseUnready(group: GroupStatus, major: number): void {
  const runs = group.major;
  if (runs !== undefined && runs > major)
    throw new PgorbitError(
      'usage',
      `group ${group.name} runs PostgreSQL ${runs}, a later version`,
      {
        hint:
          group.upgradedFrom === major
            ? '`pgorbit upgrade --rollback` returns to the data from before the upgrade'
            : 'only pg_dump or logical replication moves data to an earlier version',
      },
    );
  const down = group.primary === null ? ['its primary'] : unhealthy(group);
  if (down.length > 0)
    throw new PgorbitError(
      'unsafe',
      `group ${group.name} is not upgraded, because ${down.join(', ')} ${down.length === 1 ? 'does' : 'do'} not work at present`,
      {
        hint: '`pgorbit status` says why; repair or remove such members, and run the command again',
      },
    );
}

/** Checks that every host can run the databases. */
async function check(
  { control, cluster }: Run,
  { name, members }: GroupStatus,
  engine: EngineSpec,
  { willReindex = false }: MajorOptions,
): Promise<void> {
  control.progress.note(
    'pg_upgrade and the updates of extensions run as a superuser, and can call the functions of any role (docs/security.md#major-upgrades)',
  );
  control.progress.step(`check the hosts of group ${name}`);
  const { agent } = await fetchLogins(control, cluster);
  const primary = members.find(({ role }) => role === 'primary')!;
  const { agents } = await cluster.status();
  requireRelease(
    agents.filter((one) => one.host === primary.host),
    'upgrade-checks',
    'a major upgrade',
  );
  const { address: host, port } = await bySocket(control, cluster.name, name, primary);
  const needs = await readNeeds(
    (database) => new SqlSession({ host, port, ...agent, database, connectTimeoutMs: CONNECT_MS }),
  );
  // The hosts of loggers run no server, but their agents look for the engine as well.
  const hosts = members.map((one) => one.host);
  const judging = { purpose: 'upgrade', willReindex, reindexOption: '--will-reindex' } as const;
  const { builds, warnings } = await checkBuilds(cluster, {
    needs,
    engine,
    hosts,
    ...judging,
  }).catch((cause: unknown) => {
    if (!hasCode(cause, 'engine-missing')) throw cause;
    const message = toReport(cause).message.replace('the manifest requires', '--major asks for');
    throw new PgorbitError('engine-missing', message, {
      hint: `run \`pgorbit engine install ${engine.version}\` on every host, or name the folder of such a build with --bin; \`pgorbit engine ls\` lists them`,
      cause,
    });
  });
  const processors = members
    .filter(({ role }) => role !== 'logger')
    .map(({ host: one }): [string, BuildVerdict] => [
      one,
      judgeProcessor(needs, builds.get(one)!, builds.get(primary.host)!, judging),
    ]);
  warnings.push(...requireFit(joinVerdicts(new Map(processors))));
  for (const { message, hint } of warnings) control.progress.warn(`${message} (${hint})`);
}

/** A forecast can be too low by a third. */
async function warnOfWait(
  { control, cluster }: Run,
  group: string,
  pauseMs: number,
): Promise<void> {
  const { waitMs = Infinity } = (await cluster.document()).spec.groups[group]?.router ?? {};
  if (1.5 * pauseMs > waitMs)
    control.progress.warn(
      `the routers of group ${group} hold a statement for only ${waitMs / 1000} s, and then answer with an error: raise \`wait\` of \`router\` in the manifest before the upgrade`,
    );
}

function approve({ progress }: Control, { upgrade }: PreparedData, options: MajorOptions): void {
  const notes = upgrade?.notes ?? [];
  const lost = notes.filter(({ loses }) => loses).map(({ message }) => `\n  - ${message}`);
  if (lost.length > 0 && options.acceptLoss !== true)
    throw new PgorbitError(
      'unsafe',
      `nothing was upgraded, because this can't be carried over:${lost.join('')}`,
      { hint: 'run the command again with --accept-loss to upgrade all the same' },
    );
  const stale = notes.find(({ code }) => code === REINDEX_NOTE);
  if (stale !== undefined && options.willReindex !== true)
    throw new PgorbitError('unsafe', `nothing was upgraded, because ${stale.message}`, {
      hint: 'run the command again with --will-reindex to upgrade all the same',
    });
  for (const { code, message, loses } of notes)
    progress[
      loses || [REINDEX_NOTE, WARNING_NOTE, MIGRATION_NOTE].includes(code) ? 'warn' : 'note'
    ](message);
}

const ask = (
  { control, cluster }: Run,
  group: string,
  action: RestoreAction,
): Promise<{ id: string }> =>
  cluster.call('POST /v1/restore', { group, action }, { signal: control.signal });

async function carryOut(
  run: Run,
  { name: group, restore }: GroupStatus,
  action: RestoreAction,
  joins: (restore: RestoreStatus) => boolean,
  approval?: (prepared: PreparedData) => void,
): ReturnType<typeof followSwitch> {
  const { control, cluster, deadline } = run;
  const { id } = restore !== undefined && joins(restore) ? restore : await ask(run, group, action);
  return followSwitch(control, cluster, {
    group,
    id,
    deadline,
    ...(approval && { approve: approval }),
  });
}

/** Waits for what follows by itself, and brings this machine's manifest up to date. */
async function awaitRest(
  { control, cluster, deadline }: Run,
  hasUpgraded: boolean,
): Promise<StatusDocument> {
  const { progress, home } = control;
  progress.step('wait for the members, the statistics and the archive');
  progress.background =
    'The rest continues without this command. Run it again to have your manifest file changed.';
  await waitFor(control, cluster, deadline, 'for the cluster', async ({ groups }) => {
    const { version } = (await cluster.document()).spec.engine;
    const majors = groups.map(({ major }) => major);
    return [
      ...groups.flatMap(awaitedAfterSwitch),
      ...groups.flatMap(({ upgrade }) =>
        upgrade?.unfinished ? upgrade.doing || 'the statistics' : [],
      ),
      ...(manifestLags(version, majors, hasUpgraded) ? ['the manifest'] : []),
    ];
  });
  const status = await checkedStatus(control, cluster);
  for (const { upgrade } of status.groups)
    for (const left of upgrade?.left ?? []) progress.warn(left);
  await withLockWhenFree(control, cluster.name, 'upgrade', deadline, async () => {
    const applied = await readApplied(home, cluster.name);
    const { manifest: text, spec } = await cluster.document();
    if (applied === null || same(applied.spec?.engine, spec.engine)) return;
    const { source, baseDir } = applied;
    const manifest = { text, spec, shown: 'the manifest', edited: true as const, source, baseDir };
    await record(control, manifest, text, spec);
  });
  return status;
}
