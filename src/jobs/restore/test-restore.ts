/** Proves that a backup can be restored: restores it into a copy, checks that, and removes it. */
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { stat } from '../../system/paths/fs.ts';
import { amcheck } from '../../backup/copy/amcheck.ts';
import { EVERY_VALUE, runChecks } from '../../backup/copy/checks.ts';
import type { Copy } from '../../backup/copy/copy.ts';
import { cutOff } from '../../backup/copy/cut-off.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import type { Target } from '../../backup/restore/target.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { TEST_RESTORE, type TestRecord } from '../../contract/copies.ts';
import { decodeIfSound } from '../../contract/format.ts';
import { engineOfCluster } from '../../engine/builds/chosen.ts';
import type { Engine } from '../../engine/find.ts';
import type { DrillCheck } from '../../model/report.ts';
import type { EngineSpec } from '../../model/spec.ts';
import { postgresAccount, type Account } from '../../system/account.ts';
import { hasCode, ifCode, PgorbitError, toReport } from '../../system/errors.ts';
import { reach, release } from '../../system/reach.ts';
import { Interrupted, type Control } from '../../common/control.ts';
import { readApplied } from '../../common/client/admin.ts';
import { formatBytes } from '../../common/units.ts';
import { pace, restoreIfRoom, SUPERUSER } from './restore-copy.ts';
import { chooseLatest } from './choose.ts';
import type { StoredBackup, StoredOptions } from '../stored.ts';
import { mountPoints } from '../../system/mounts.ts';
import { awaitScratch, markerOf } from './scratch.ts';

export interface TestOptions extends StoredOptions {
  /** A label; default: the one that a restore would choose. */
  backup?: string | undefined;
  /** The user's queries. In a sharded backup they run on each datanode. */
  checks?: readonly DrillCheck[] | undefined;
  /**
   * Whether their results are recorded, and so affect the status. A mistake in a query that was
   * typed by hand says nothing about the backup.
   */
  recordsChecks?: boolean;
  /** Where the queries run; default: `postgres`. */
  database?: string | undefined;
  /** The folder in which the copy is made; default: PGORBIT_HOME. */
  dir?: string | undefined;
  /** The cluster's PostgreSQL; default: that of the manifest that was applied on this machine. */
  engine?: EngineSpec | undefined;
}

export interface TestResult {
  passed: boolean;
  /** One part, or the gtm's and then those of the datanodes. */
  parts: (StoredBackup & { record: TestRecord })[];
}

const RECORD = 'test-restore.json';

/** The last test restore of a database system; null if there was none, or its record is damaged. */
export async function lastTest(system: SystemFolder): Promise<TestRecord | null> {
  const text = await system.store.get(system.key(RECORD)).catch(ifCode(null, 'backup-damaged'));
  return text === null ? null : decodeIfSound(TEST_RESTORE, text, system.path(RECORD));
}

/** Why a test restore has failed, in one sentence; null if it has passed. */
export function failureOf({ error, checks }: TestRecord): string | null {
  const failed = checks.find(({ ok }) => !ok);
  return error?.message ?? (failed === undefined ? null : `${failed.name}: ${failed.message}`);
}

/**
 * Restores a backup and all its WAL, runs amcheck and the user's queries, and records the result in
 * the repository. A backup that fails the test is a result, not an error.
 * @throws if this machine can't run the test: `usage`, `no-such-backup`, `engine-missing`,
 * `volume-full`. Nothing is recorded then.
 */
export async function testRestore(control: Control, options: TestOptions): Promise<TestResult> {
  // The newest backup may be on a timeline that a restore in place has abandoned.
  const chosen = await chooseLatest(control, options, options.backup ?? 'latest');
  const { target } = chosen;
  const { info } = chosen.parts[0]!;
  const account = await postgresAccount();
  const folder = await folderOf(control, options.dir);
  const engine = await engineFor(control, info, options.engine);
  const unmount = await noteMounts(account);
  const scratch = await awaitScratch(control, account, 'test-restore');
  const parts: TestResult['parts'] = [];
  let used: string[] = [];
  try {
    for (const part of chosen.parts) {
      const copy = await scratch.create(folder, markerOf(part.info, 'test-restore'));
      used = [copy.place.dir, copy.place.runDir, engine.bin];
      // The gtm has none of the rows.
      const isGtm = chosen.parts.length > 1 && part.info === info;
      const own = { ...options, ...(isGtm && { checks: [] }) };
      parts.push({ ...part, record: await test(control, copy, { target, ...part, engine }, own) });
    }
  } finally {
    control.progress.step('remove the copy');
    await scratch.close();
    await unmount(used);
  }
  control.progress.done();
  const unrecorded = new Set(options.recordsChecks ? [] : options.checks?.map(({ name }) => name));
  const recorded = parts.map(({ record }) => {
    const rest = { ...record, checks: record.checks.filter(({ name }) => !unrecorded.has(name)) };
    return { ...rest, passed: failureOf(rest) === null };
  });
  addParts(recorded);
  addParts(parts.map(({ record }) => record));
  for (const [i, { system }] of parts.entries()) await store(control, system, recorded[i]!);
  return { passed: parts[0]!.record.passed, parts };
}

/** Adds the results of the datanodes to the record of the gtm. */
function addParts([whole, ...datanodes]: TestRecord[]): void {
  for (const record of datanodes) {
    const message = failureOf(record) ?? 'passed';
    whole!.checks.push({ name: `the part of ${record.group}`, ok: record.passed, message });
    whole!.passed &&= record.passed;
  }
}

async function test(
  control: Control,
  copy: Copy,
  backup: StoredBackup & { target: Target; engine: Engine },
  { checks = [], database = 'postgres' }: TestOptions,
): Promise<TestRecord> {
  const { progress, signal } = control;
  const seconds = { verify: 0, copy: 0, replay: 0, amcheck: 0, queries: 0, total: 0 };
  const record: TestRecord = {
    format: 1,
    backup: backup.info.label,
    group: backup.info.group,
    machine: hostname(),
    startedAt: new Date().toISOString(),
    passed: false,
    point: null,
    seconds,
    checks: [],
    error: null,
  };
  const started = performance.now();
  let phase = { name: 'verify' as keyof typeof seconds, since: started };
  const enter = (name: keyof typeof seconds): void => {
    const now = performance.now();
    seconds[phase.name] = Math.round(now - phase.since) / 1000;
    seconds.total = Math.round(now - started) / 1000;
    phase = { name, since: now };
  };
  try {
    const advice = { otherwise: 'or name a folder with more room: --dir FOLDER' };
    record.point = await restoreIfRoom(control, copy, backup, advice, enter);
    enter('amcheck');
    progress.step('check tables and indexes');
    // Reading sets hint bits, for each of which the page would go into the WAL.
    const settings = { fsync: 'off', full_page_writes: 'off', ignore_checksum_failure: 'off' };
    await copy.recover({ engine: backup.engine, superuser: SUPERUSER, settings }, signal);
    await cutOff(copy);
    let describe = pace(formatBytes);
    const report = (name: string, done: number, total: number): void => {
      if (done === 0) describe = pace(formatBytes);
      progress.detail(`${name}: ${describe(done, total)}`);
    };
    record.checks.push(...(await amcheck(copy, report, signal)));
    enter('queries');
    if (checks.length > 0) progress.step('run the queries');
    record.checks.push(...(await runChecks(copy, checks, database, signal, EVERY_VALUE)));
  } catch (error) {
    if (signal.aborted) throw new Interrupted();
    if (hasCode(error, 'volume-full', 'engine-missing', 'permission')) throw error;
    record.error = toReport(error);
    // PostgreSQL's own errors mean that the copy is damaged, not pgorbit.
    if (record.error.code === 'internal') record.error.code = 'postgres-failed';
  }
  enter('total');
  return { ...record, passed: failureOf(record) === null };
}

/** The machine that tests may lack the right to write to the repository. */
async function store(control: Control, system: SystemFolder, record: TestRecord): Promise<void> {
  try {
    await system.store.put(system.key(RECORD), Buffer.from(`${JSON.stringify(record, null, 2)}\n`));
  } catch (error) {
    control.progress.warn(`the result could not be recorded: ${toReport(error).message}`);
  }
}

async function folderOf({ home, cwd }: Control, named: string | undefined): Promise<string> {
  if (named === undefined) return home;
  const folder = resolve(cwd, named);
  if ((await stat(folder).catch(() => null))?.isDirectory() !== true)
    throw new PgorbitError('usage', `${folder} is not a folder`, {
      hint: 'name an existing folder with room for the restored data',
    });
  return folder;
}

async function engineFor(
  { home }: Control,
  info: BackupInfo,
  given: EngineSpec | undefined,
): Promise<Engine> {
  const known = given ?? (await readApplied(home, info.cluster).catch(() => null))?.spec?.engine;
  const bin = (known?.version ?? info.major) === info.major ? (known?.bin ?? null) : null;
  const citus = info.sharded?.engine === 'citus' && { needsCitus: true as const };
  return engineOfCluster(
    { kind: 'postgres', version: info.major, bin, ...citus },
    { home, cluster: info.cluster },
  );
}

/** @returns a function that removes the bind mounts that reach() has made for some paths since */
async function noteMounts({ user }: Account): Promise<(paths: string[]) => Promise<void>> {
  const before = await mountPoints();
  return async (paths) => {
    for (const path of paths) {
      const reached = await reach(path, user).catch(() => null);
      const isOld = (point: string): boolean =>
        point.startsWith('/run/pgorbit/') && reached?.startsWith(point) === true;
      if (!before.some(isOld)) await release(path, user);
    }
  };
}
