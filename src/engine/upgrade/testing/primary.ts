/** A primary in a member's folder, and an agent's part in its upgrade, for tests. */
import { createHash } from 'node:crypto';
import { chmod, mkdtemp, readdir, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { vi } from 'vitest';
import { UPGRADES } from '../../../members/postgres/upgrade-process.ts';
import type { UpgradedData } from '../../../model/upgrade.ts';
import { postgresAccount } from '../../../system/account.ts';
import { removeTree } from '../../../system/files.ts';
import { run } from '../../../system/programs.ts';
import { openVolume } from '../../../volume/volume.ts';
import { findEngine, type Engine } from '../../find.ts';
import { startPostgres, stopPostgres, type Postmaster } from '../../postmaster.ts';
import { SqlSession } from '../../sql.ts';
import { fullBuild } from '../../testing/full-builds.ts';
import { makeInstance, PASSWORD, type Instance } from '../../testing/scratch.ts';
import type { UpgradeJob } from '../job.ts';
import { handTo } from '../../../system/testing/hand-to.ts';
import { postgresOsUser } from '../../../system/os-user.ts';

const AGENT = { user: 'monitor', password: 'of the: agent' };
const REPLICATION = { user: 'repl', password: PASSWORD };

const engineOf = (major: number): Promise<Engine> =>
  findEngine({ kind: 'postgres', version: major, bin: fullBuild(major) }, tmpdir());

export interface Attempt {
  job?: Partial<UpgradeJob>;
  /** Runs when the data are prepared. By default the primary is stopped cleanly. */
  whenPrepared?: (data: UpgradedData) => Promise<unknown>;
  onProgress?: (doing: string) => void;
  signal?: AbortSignal;
}

/** The agent's account is not the one that initdb has created, as in adopted data. */
export class TestPrimary {
  readonly top: string;
  readonly instance: Instance;
  /** The member's folder with the result of the last upgrade. */
  result = '';
  #attempts = 0;
  /** The server of the primary, or of the result. */
  #postmaster: Postmaster | null = null;

  private constructor(top: string, instance: Instance) {
    this.top = top;
    this.instance = instance;
  }

  static async create(major: number, settings: Record<string, string> = {}): Promise<TestPrimary> {
    const top = await mkdtemp(join(tmpdir(), 'pgorbit-up-'));
    await chmod(top, 0o755);
    const instance = await makeInstance(top, 'n1', await engineOf(major), { cgroup: false });
    const primary = new TestPrimary(top, instance);
    await primary.start(settings);
    await primary.sql(
      `create role monitor superuser login password '${AGENT.password}'`,
      `create role repl replication login password $$${PASSWORD}$$`,
      'create role pgorbit_monitor',
    );
    return primary;
  }

  async start(settings: Record<string, string> = {}): Promise<void> {
    this.#postmaster = await this.instance.start({ fsync: 'off', ...settings });
    await this.instance.ready();
  }

  async stop(mode: 'fast' | 'immediate' = 'fast'): Promise<void> {
    if (this.#postmaster !== null) await stopPostgres(this.#postmaster, mode, 120_000);
    this.#postmaster = null;
  }

  /** Renames the result, as the switch does, and starts it on the primary's port. */
  async startResult(major: number): Promise<void> {
    const dir = join(this.top, `switched-${this.#attempts}`);
    await run('mv', [this.result, dir]);
    this.result = dir;
    const plan = { ...this.instance, engine: await engineOf(major), dataDir: join(dir, 'data') };
    this.#postmaster = await startPostgres({ ...plan, settings: { fsync: 'off' } });
    await vi.waitFor(() => this.sql('select'), { timeout: 120_000 });
  }

  connect(database = 'postgres'): SqlSession {
    const { port } = this.instance;
    const target = { host: '127.0.0.1', port, user: 'admin', password: PASSWORD, database };
    return new SqlSession({ ...target, connectTimeoutMs: 60_000, plain: true });
  }

  /** Runs the statements in the database `postgres`. @returns the rows of the last one */
  async sql(...statements: string[]): Promise<Record<string, unknown>[]> {
    const sql = this.connect();
    try {
      let rows: Record<string, unknown>[] = [];
      for (const statement of statements)
        rows = await sql.query(statement, [], { timeoutMs: 120_000 });
      return rows;
    } finally {
      await sql.close();
    }
  }

  /** The checksums of all files in a folder, by default the primary's data directory. */
  async checksums(dir = this.instance.dataDir): Promise<Record<string, string>> {
    const sums: Record<string, string> = {};
    for (const entry of await readdir(dir, { recursive: true, withFileTypes: true })) {
      const file = join(entry.parentPath, entry.name);
      const content = entry.isFile() ? await readFile(file) : '';
      sums[file] = createHash('md5').update(content).digest('hex');
    }
    return sums;
  }

  /** With `job.clones`, the folder is copied file by file, with the exclusions of a reflink clone. */
  async upgrade(major: number, attempt: Attempt = {}): Promise<UpgradedData> {
    const { engine, dataDir, socketDir, port } = this.instance;
    const account = await postgresAccount();
    const volume = await openVolume(this.top, 'copy', account);
    this.#attempts += 1;
    this.result = join(this.top, `${basename(this.top)}-${this.#attempts}`);
    const folder = async (dir: string, how: 'empty' | 'clone'): Promise<string> => {
      if (how === 'clone') await volume.cloneMember(socketDir, dir);
      else await volume.createMember(dir).then(() => volume.makeData(dir));
      return join(dir, 'data');
    };
    const { whenPrepared = () => this.stop(), onProgress } = attempt;
    return UPGRADES.run({
      job: {
        builds: { running: engine, old: engine, new: await engineOf(major) },
        primary: { dataDir, socketDir, port },
        agent: AGENT,
        replication: REPLICATION,
        name: basename(this.result),
        workDir: await folder(`${this.result}-work`, 'empty'),
        clones: false,
        settings: {},
        resetNotes: '',
        quorum: false,
        isOnStorageHost: false,
        room: {
          disk: { place: 'the disk', freeBytes: 2 ** 40, totalBytes: 2 ** 40 },
          walDisk: undefined,
          followers: [],
          hasAside: false,
        },
        rehearse: false,
        jobs: 2,
        ...attempt.job,
      },
      host: {
        progress: ({ doing }) => onProgress?.(doing),
        folder: (how) => folder(this.result, how),
        prepared: async (data) => void (await whenPrepared(data)),
      },
      user: account.user,
      logFile: join(this.top, 'upgrade.log'),
      signal: attempt.signal ?? new AbortController().signal,
    });
  }

  async destroy(): Promise<void> {
    await UPGRADES.endProcesses(basename(this.top));
    await this.stop('immediate');
    await this.instance.destroy();
    await handTo(this.top, await postgresOsUser());
    await removeTree(this.top);
  }
}
