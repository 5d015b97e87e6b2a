/**
 * Upgrades a copy of a primary's data with `pg_upgrade --link`. The copy is a clone of the stopped
 * primary, or a twin (twin.ts). The primary's own files are only read.
 */
import { dirname, join } from 'node:path';
import { chmod, copyFile, rename, rm, writeFile } from '../../system/paths/fs.ts';
import type { UpgradedData } from '../../model/upgrade.ts';
import { allEnded } from '../../system/all-ended.ts';
import { readText } from '../../system/durable.ts';
import { eachOf } from '../../system/each-of.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { syncTree } from '../../system/files.ts';
import { parseLsn } from '../../system/lsn.ts';
import { run } from '../../system/programs.ts';
import { AUTO_CONF_FILE } from '../config.ts';
import { readControlFile, type ControlData } from '../control.ts';
import { clearSocketLock } from '../stale-locks.ts';
import { positionOnDisk } from '../wal-end.ts';
import { recordCarried } from './carried.ts';
import { editCatalogs } from './catalogs.ts';
import { checkUpgrade, type Checked } from './check.ts';
import { refusal } from './findings.ts';
import { forecast, watchProcessors, type Step } from './forecast.ts';
import { PORTS, siteIn, type Site, type UpgradeHost, type UpgradeJob } from './job.ts';
import { carryFiles } from './new-system.ts';
import {
  copyInto,
  equalize,
  filesBeyondWal,
  leaveSite,
  makeSite,
  moveTablespacesOut,
  takeWal,
} from './old-side.ts';
import { pgUpgrade } from './pg-upgrade.ts';
import { isolate, ScratchServer, type ServerPlan } from './server.ts';
import { onPrimary, PATIENT } from './survey.ts';
import { holdWal, keepUntil, startTwin, stopTwinAt } from './twin.ts';

const walEndOf = async (dataDir: string): Promise<string> =>
  (await positionOnDisk(dataDir, null, new AbortController().signal)).lsn;

/** @returns the upgraded data, which are durable, or the result of the rehearsal */
export async function upgrade(job: UpgradeJob, host: UpgradeHost): Promise<UpgradedData> {
  // Everything else of an interrupted upgrade is deleted with its folders.
  for (const port of Object.values(PORTS)) await clearSocketLock(job.primary.socketDir, port);
  const work = siteIn(job.workDir);
  await makeSite(job.workDir, work);
  const checked = await checkUpgrade(job, work, host.progress);
  const one = new Upgrade(job, host, checked, work);
  return job.rehearse ? one.rehearse() : one.carryOut();
}

class Upgrade {
  readonly #job: UpgradeJob;
  readonly #host: UpgradeHost;
  readonly #checked: Checked;
  /** Has the new system until the folder of the result exists. */
  readonly #work: Site;
  readonly #steps: Step[] = [];

  constructor(job: UpgradeJob, host: UpgradeHost, checked: Checked, work: Site) {
    this.#job = job;
    this.#host = host;
    this.#checked = checked;
    this.#work = work;
  }

  async carryOut(): Promise<UpgradedData> {
    const job = this.#job;
    const { data } = this.#checked;
    const from = job.primary.dataDir;
    const twin = await this.#startTwin();
    const stopped = this.#host.prepared(data);
    await (twin === null ? stopped : keepUntil(twin.server, twin.plan, stopped));

    const control = await this.#stoppedPrimary();
    const oldEnd = await walEndOf(from);
    const site =
      twin?.plan.site ?? (await this.#step('clone the data', () => this.#makeSite('clone')));
    await this.#step('complete the copy', async () => {
      if (twin !== null) await stopTwinAt(twin.server, job, twin.plan, control);
      const primary = { control, end: parseLsn(oldEnd), major: job.builds.old.major };
      await equalize(from, site, primary, twin !== null);
    });
    const newEnd = await this.#convert(site, control.systemIdentifier, oldEnd);
    if ((await this.#stoppedPrimary()).checkpoint !== control.checkpoint)
      throw new PgorbitError('unsafe', 'the primary was started during the upgrade');
    return { ...data, oldEnd, newEnd };
  }

  /** The copy is cut off at some moment, and then recovered and shut down. */
  async rehearse(): Promise<UpgradedData> {
    const job = this.#job;
    const from = job.primary.dataDir;
    const twin = await this.#startTwin();
    const site = twin?.plan.site ?? (await this.#cloneRunning());
    if (twin !== null)
      await this.#step('complete the copy', async () => {
        await twin.server.stop();
        // Only for the time that it takes. A file may be deleted meanwhile.
        await eachOf(filesBeyondWal(from, job.builds.old.major, true, true), 4, (file) =>
          copyFile(join(from, file), join(site.trash, file.replaceAll('/', '-'))).catch(() => {}),
        );
      });
    this.#host.progress({ doing: 'recover the copy', detail: '' });
    await rm(join(site.old, 'standby.signal'), { force: true });
    // The replay of CREATE TABLESPACE would use the primary's location (tablespaces.ts).
    await chmod(join(site.old, 'pg_tblspc'), 0o500);
    await isolate(site.old, job.builds.old.major, await this.#altered());
    const server = await ScratchServer.start(this.#planFor(site), ['-b']);
    await server.ready();
    await server.stop();
    await syncTree(site.top);

    const { systemIdentifier } = await readControlFile(site.old);
    const share = watchProcessors(job.name);
    await this.#convert(site, systemIdentifier, await walEndOf(site.old));
    return { ...this.#checked.data, rehearsal: forecast(this.#steps, share(), job.quorum) };
  }

  async #step<T>(name: string, work: () => Promise<T>): Promise<T> {
    this.#host.progress({ doing: name === 'pg_upgrade' ? 'run pg_upgrade' : name, detail: '' });
    const began = performance.now();
    const result = await work();
    const ms = Math.round(performance.now() - began);
    this.#steps.push({ name, ms });
    process.stdout.write(`${new Date().toISOString()} ${name}: ${ms} ms\n`);
    return result;
  }

  #planFor(site: Site): ServerPlan {
    const { builds, primary } = this.#job;
    const { socketDir } = primary;
    const superuser = this.#checked.survey.installUser.name;
    return { build: builds.running, site, dataDir: site.old, socketDir, superuser };
  }

  async #altered(): Promise<string> {
    return (await readText(join(this.#job.primary.dataDir, AUTO_CONF_FILE))) ?? '';
  }

  /** Has the agent create the folder of the result, and moves the new system there. */
  async #makeSite(how: 'empty' | 'clone'): Promise<Site> {
    const dataDir = await this.#host.folder(how);
    const site = siteIn(dataDir);
    await makeSite(dataDir, site);
    await rename(this.#work.new, site.new).catch(async (error: unknown) => {
      // Another subvolume of btrfs.
      if (errnoOf(error) !== 'EXDEV') throw error;
      await copyInto(site.top, [this.#work.new], site);
    });
    return site;
  }

  async #startTwin(): Promise<{ server: ScratchServer; plan: ServerPlan } | null> {
    if (!this.#checked.twin) return null;
    const plan = async (how: 'empty' | 'clone') => this.#planFor(await this.#makeSite(how));
    return startTwin(this.#job, this.#checked.copies, plan, this.#host.progress);
  }

  /** See "Making a Base Backup Using the Low Level API" in the manual. */
  #cloneRunning(): Promise<Site> {
    const { dataDir } = this.#job.primary;
    return onPrimary(this.#job, 'postgres', async (sql) => {
      await holdWal(sql);
      const [begun] = await sql.query<{ lsn: string }>(
        "select pg_backup_start('pgorbit upgrade', fast => true)::text as lsn",
        [],
        PATIENT,
      );
      const site = await this.#step('clone the data', () => this.#makeSite('clone'));
      const [ended] = await sql.query<{ lsn: string; label: string }>(
        'select lsn::text, labelfile as label from pg_backup_stop(wait_for_archive => false)',
        [],
        PATIENT,
      );
      await writeFile(join(site.old, 'backup_label'), ended!.label);
      await takeWal(dataDir, site, {
        first: parseLsn(begun!.lsn),
        last: parseLsn(ended!.lsn),
        segmentSize: (await readControlFile(dataDir)).walSegmentSize,
      });
      return site;
    });
  }

  async #stoppedPrimary(): Promise<ControlData> {
    const control = await readControlFile(this.#job.primary.dataDir);
    if (control.state === 'shut down') return control;
    throw new PgorbitError('operation-failed', 'the primary was not shut down cleanly', {
      hint: 'nothing was changed; see `pgorbit logs`, and run the command again',
    });
  }

  /** Turns the site into the new data directory. @returns the end of its WAL */
  async #convert(site: Site, oldSystemIdentifier: string, oldEnd: string): Promise<string> {
    const job = this.#job;
    const { builds } = job;
    const { installUser, databases } = this.#checked.survey;
    const dataDir = dirname(site.top);
    await this.#step('pg_upgrade', async () => {
      const altered = await this.#altered();
      // pg_dump locks all tables of a database at once.
      const relations = databases.reduce((sum, one) => sum + one.relations, 0);
      await isolate(site.old, builds.old.major, altered, {
        max_connections: String(100 + job.jobs),
        max_locks_per_transaction: String(64 + Math.ceil(relations / 50)),
      });
      await isolate(site.new, builds.new.major, altered);
      await moveTablespacesOut(site);
      await editCatalogs(this.#planFor(site), this.#checked.edits, builds.new);
      const [failed] = await allEnded([
        pgUpgrade({
          job,
          site,
          installUser: installUser.name,
          options: [`--old-port=${PORTS.upgrade}`],
          onStep: (detail) => this.#host.progress({ doing: 'run pg_upgrade', detail }),
        }),
        run('rm', ['-rf', '--', site.trash], { cwd: site.run }),
      ]);
      if (failed !== null) throw refusal([failed], builds.new.version);
    });
    return this.#step('flush the new data', async () => {
      const pair = { newDataDir: site.new, oldDataDir: site.old, oldSystemIdentifier, oldEnd };
      await allEnded([carryFiles(job.primary.dataDir, site), recordCarried(pair)]);
      await leaveSite(dataDir, site, builds.new.major);
      const [newEnd] = await allEnded([walEndOf(dataDir), syncTree(dataDir)]);
      return newEnd;
    });
  }
}
