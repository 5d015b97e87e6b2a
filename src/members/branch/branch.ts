/**
 * One branch on its host. Its home lies among those of the members, and its folder on a volume among
 * their folders, both as `NAME.branch`. So `down` and `destroy` find it without an agent.
 *
 * branch.json is written before anything that it names is created, and deleted last.
 */
import { dirname, join } from 'node:path';
import { readDocument } from '../../contract/read-document.ts';
import type { EventKind } from '../../system/event-kinds.ts';
import { mkdir, readdir } from '../../system/paths/fs.ts';
import { Copy } from '../../backup/copy/copy.ts';
import { cutOff } from '../../backup/copy/cut-off.ts';
import { BRANCH, type BranchFile } from '../../contract/copies.ts';
import type { BranchStatus } from '../../model/branch.ts';
import { engineOf } from '../../model/upgrade.ts';
import { exists, writeDurably } from '../../system/durable.ts';
import { hasCode, isFull, PgorbitError, toReport, type ErrorReport } from '../../system/errors.ts';
import { removeTree } from '../../system/files.ts';
import { memberDir, volumeMemberDir } from '../../system/home.ts';
import { rotateLog } from '../../system/rotate.ts';
import { readSpace } from '../../volume/space.ts';
import { openVolume, type Volume } from '../../volume/volume.ts';
import { promotedAt } from '../postgres/recovery-point.ts';
import { replacePasswords } from './access.ts';
import type { BranchContext, OnStep } from './context.ts';
import { fill, type Source } from './fill.ts';
import { nextStep, type BranchStep } from './next-step.ts';
import { addressOf, admitClients, admitOperator, awaitAdmission, startOf } from './server.ts';

export const SUFFIX = '.branch';
const FILE = 'branch.json';
const RETRY_MS = 10_000;

const INTERRUPTED: ErrorReport = {
  code: 'operation-failed',
  message: 'its agent was stopped while it was being created',
  hint: '`pgorbit branch reset` creates it again',
};

/** Null if the creation or the removal of this home was interrupted. */
export const readBranch = (homeDir: string): Promise<BranchFile | null> =>
  readDocument(BRANCH, join(homeDir, FILE));

export class Branch {
  readonly #context: BranchContext;
  readonly #homeDir: string;
  #file: BranchFile;
  #copy: Copy;
  /** The home as a volume. It is kept, because opening one needs free space. */
  #home: Volume | null = null;
  /** One thing is done at a time. */
  #work: { done: Promise<void>; abort: AbortController } | null = null;
  #step: BranchStatus['step'] = null;
  #isReady = false;
  #isGone = false;
  /** Why it does not run, or has not been removed, and when that is tried again. */
  #problem: { error: ErrorReport; retryAt: number } | null = null;

  constructor(context: BranchContext, file: BranchFile) {
    const { home, cluster, host } = context;
    this.#context = context;
    this.#file = file;
    this.#homeDir = memberDir(home, cluster, host, file.group, `${file.name}${SUFFIX}`);
    this.#copy = this.#copyOn(file.volume);
  }

  get file(): Readonly<BranchFile> {
    return this.#file;
  }

  /** The folder with its data. */
  get dir(): string {
    return this.#copy.place.dir;
  }

  get isGone(): boolean {
    return this.#isGone;
  }

  /** Resolves when the present work has ended, in whatever way. */
  get idle(): Promise<void> {
    return this.#work?.done ?? Promise.resolve();
  }

  status(): BranchStatus {
    const { name, group, port, from, at, data, expiresAt, state, error } = this.#file;
    const { pid } = this.#copy;
    const isDown = this.#problem !== null || this.#context.documents().document.stopped;
    const ready =
      pid === null && isDown ? 'stopped' : pid !== null && this.#isReady ? 'running' : 'starting';
    return {
      name,
      group,
      host: this.#context.host,
      address: addressOf(this.#context),
      port,
      state: state === 'ready' ? ready : state,
      step: this.#step,
      from,
      at,
      data,
      expiresAt,
      pid,
      error: this.#problem?.error ?? error,
    };
  }

  /** Begins to make the data, in place of any that it has. Resolves when that is recorded. */
  async create(source: Source, expiresAt: string | null): Promise<void> {
    await this.#first(
      () => this.#save({ state: 'creating', error: null, expiresAt }),
      async (signal) => {
        try {
          await this.#create(source, signal);
        } catch (error) {
          this.#step = null;
          // look() gives up after an interruption, unless the branch is removed.
          if (!signal.aborted) await this.#giveUp(toReport(error));
        }
      },
    );
  }

  /** Begins the removal, which continues after a restart. Resolves when that is recorded. */
  remove(): Promise<void> {
    return this.#first(
      () => this.#markRemoving(),
      () => this.#remove(),
    );
  }

  /** Makes the role of the console's operators, or gives it what has been created since. */
  async admitOperator(): Promise<void> {
    while (this.#work !== null && this.status().state === 'running') await this.idle;
    const { name, state } = this.status();
    if (state !== 'running') {
      if (this.#file.hasOperator === true) return;
      throw new PgorbitError('operation-failed', `branch ${name} does not run: it is ${state}`, {
        hint: 'try again when it runs; see `pgorbit branch ls`',
      });
    }
    const done = admitOperator(this.#context, this.#file, this.#copy).then(() =>
      this.#save({ hasOperator: true }),
    );
    // A failure is the caller's, and says nothing about the branch.
    this.#begin(() => done.catch(() => undefined));
    await done.catch((cause: unknown) => {
      if (cause instanceof PgorbitError) throw cause;
      throw new PgorbitError(
        'operation-failed',
        `the operators' role could not be set up on branch ${name}: ${toReport(cause).message}`,
        { hint: 'end the open transactions on the branch and try again, or reset it', cause },
      );
    });
  }

  /** Takes the next step in the background, unless there is work under way. */
  look(): void {
    if (this.#isGone) return;
    if (this.#isExpired && this.#file.state === 'creating') this.#work?.abort.abort();
    if (this.#work !== null || performance.now() < (this.#problem?.retryAt ?? 0)) return;
    this.#begin(async (signal) => this.#steps[await this.#nextStep()](signal));
  }

  /** Ends the work. The server keeps running unless `halt` is true. */
  async stop(halt: boolean): Promise<void> {
    await this.#interrupt();
    if (this.#file.state === 'creating') await this.#giveUp(INTERRUPTED);
    if (halt) {
      await this.#copy.adopt();
      await this.#copy.stop('fast');
      // It may be outside of PGORBIT_HOME, where `destroy` does not look.
      await removeTree(this.#copy.socket.host);
    }
    this.#copy.release();
  }

  get #isExpired(): boolean {
    return this.#file.expiresAt !== null && Date.parse(this.#file.expiresAt) <= Date.now();
  }

  async #interrupt(): Promise<void> {
    while (this.#work !== null) {
      this.#work.abort.abort();
      await this.#work.done;
    }
  }

  /** Interrupts other work, and resolves after `record`, while `rest` runs in the background. */
  async #first(
    record: () => Promise<void>,
    rest: (signal: AbortSignal) => Promise<void>,
  ): Promise<void> {
    while (this.#work !== null) await this.#interrupt();
    if (this.#isGone)
      throw new PgorbitError('no-such-branch', `branch ${this.#file.name} has been removed`);
    this.#problem = null;
    const recorded = record();
    this.#begin((signal) => recorded.then(() => rest(signal)));
    await recorded;
  }

  #begin(work: (signal: AbortSignal) => Promise<void>): void {
    const abort = new AbortController();
    const done = work(abort.signal)
      .catch((error: unknown) => {
        if (error !== abort.signal.reason) this.#report(toReport(error), RETRY_MS);
      })
      .finally(() => (this.#work = null));
    this.#work = { done, abort };
  }

  #report(error: ErrorReport, restMs: number): void {
    if (this.#problem?.error.code !== error.code)
      this.#tell('warning', 'branch-error', error.message);
    this.#problem = { error, retryAt: performance.now() + restMs };
  }

  #tell(level: 'info' | 'warning', kind: EventKind, message: string): void {
    const { name, group } = this.#file;
    this.#context.tell({ level, kind, group, message: `branch ${name}: ${message}` });
  }

  async #nextStep(): Promise<BranchStep> {
    const { state } = this.#file;
    if (state === 'ready' && !this.#isExpired) await this.#copy.adopt();
    return nextStep({
      state,
      isExpired: this.#isExpired,
      runs: this.#copy.pid !== null,
      isClusterStopped: this.#context.documents().document.stopped,
      space: await readSpace(this.#copy.place.dir).catch(() => null),
    });
  }

  readonly #steps: Record<BranchStep, (signal: AbortSignal) => Promise<void>> = {
    rest: async () => undefined,
    remove: () => this.#remove(),
    'give-up': () => this.#giveUp(INTERRUPTED),
    stop: () => this.#copy.stop('fast'),
    'make-room': async () => {
      // A checkpoint would take more space.
      await this.#copy.stop('immediate');
      const message = `it is stopped, because the file system of ${this.#copy.place.dir} is nearly full`;
      const hint = 'remove branches, or grow the volume: it then starts again';
      this.#report({ code: 'volume-full', message, hint }, 0);
    },
    start: async (signal) => {
      this.#isReady = false;
      // After a reboot, this mounts the volume.
      await this.volume();
      const start = await startOf(this.#context, this.#file, this.#copy);
      await admitClients(this.#context, this.#file, this.#copy);
      await this.#copy.start(start);
      await this.#copy.ready(signal);
      this.#isReady = true;
      this.#problem = null;
    },
    refresh: async () => {
      this.#isReady ||= await this.#copy.isReady();
      await admitClients(this.#context, this.#file, this.#copy);
      await rotateLog(this.#copy.place.logFile);
      this.#problem = null;
    },
  };

  async #create(source: Source, signal: AbortSignal): Promise<void> {
    const context = this.#context;
    const onStep: OnStep = (text, detail) => void (this.#step = { text, detail: detail ?? null });
    this.#isReady = false;
    if (this.#file.data !== null) onStep('remove the present data');
    await this.#discard();
    const { major: version } = await context.engine(this.#file.group);
    const engine = { ...engineOf(context.documents().document.spec, source.record), version };
    await this.#save({ volume: source.volume, data: null, roles: [], engine });
    const copy = (this.#copy = this.#copyOn(source.volume));
    const filling = { copy, volume: await this.volume(), onStep, signal };
    const { wal, lsn, ...filled } = await fill(context, this.#file, source, filling);
    onStep('start PostgreSQL');
    const start = await startOf(context, this.#file, copy);
    await copy.recover({ ...start, wal }, signal);
    const made = {
      lsn: lsn ?? (await promotedAt(copy.connect())).lsn,
      madeAt: new Date().toISOString(),
    };
    const notes = await cutOff(copy);
    const sql = copy.connect();
    const roles = await replacePasswords(
      sql,
      this.#file.secret,
      context.documents().secrets,
    ).finally(() => sql.close());
    await admitClients(context, this.#file, copy);
    await awaitAdmission(this.#file, copy, start);
    if (this.#file.hasOperator === true) await admitOperator(context, this.#file, copy);
    signal.throwIfAborted();
    this.#isReady = true;
    await this.#save({ state: 'ready', data: { ...filled, ...made, notes }, roles });
    this.#step = null;
    this.#tell('info', 'branch-created', `it has the data of ${filled.source} up to ${made.lsn}`);
  }

  async #giveUp(error: ErrorReport): Promise<void> {
    await this.#discard();
    await this.#save({ state: 'failed', volume: null, data: null, error });
    this.#copy = this.#copyOn(null);
    this.#problem = null;
    this.#tell('warning', 'branch-error', `it could not be created: ${error.message}`);
  }

  /** A full disk must not prevent the removal that makes room on it. */
  async #markRemoving(): Promise<void> {
    const change = { state: 'removing', error: null } as const;
    await this.#save(change).catch((error: unknown) => {
      if (!isFull(error)) throw error;
      this.#file = { ...this.#file, ...change };
    });
  }

  async #remove(): Promise<void> {
    const message = this.#isExpired ? 'its time is over, and it was removed' : 'it was removed';
    if (this.#file.state !== 'removing') await this.#markRemoving();
    await this.#discard();
    for (const name of await readdir(this.#homeDir))
      if (name !== FILE) await removeTree(join(this.#homeDir, name));
    await removeTree(this.#homeDir);
    this.#isGone = true;
    this.#tell('info', 'branch-removed', message);
  }

  async #discard(): Promise<void> {
    const volume = await this.volume();
    const { dir } = this.#copy.place;
    // An empty mount point is no proof that the data are gone.
    if (!(await exists(dirname(dir))))
      throw new PgorbitError('volume-failed', `${dirname(dir)} is missing`, {
        hint: "mount the volume's file system",
      });
    await this.#copy.remove(volume);
  }

  /** The volume that contains `dir`. */
  async volume(): Promise<Volume> {
    const { volume } = this.#file;
    const { account } = this.#context;
    if (volume === null) return (this.#home ??= await openVolume(this.#homeDir, 'copy', account));
    return this.#context.openVolume(volume.name).catch((error: unknown) => {
      if (!hasCode(error, 'no-such-volume')) throw error;
      return openVolume(volume.path, 'auto', account);
    });
  }

  #copyOn(volume: BranchFile['volume']): Copy {
    const { cluster, account } = this.#context;
    const { group, name } = this.#file;
    const home = this.#homeDir;
    const dir =
      volume === null
        ? join(home, 'storage')
        : volumeMemberDir(volume.path, cluster, group, `${name}${SUFFIX}`);
    return new Copy(
      { dir, runDir: join(home, 'run'), logFile: join(home, 'postgresql.log') },
      account,
    );
  }

  async #save(change: Partial<BranchFile>): Promise<void> {
    const file = { ...this.#file, ...change };
    await mkdir(this.#homeDir, { recursive: true, mode: 0o755 });
    await writeDurably(join(this.#homeDir, FILE), `${JSON.stringify(file, null, 2)}\n`, {
      mode: 0o600,
    });
    this.#file = file;
  }
}
