/**
 * Keeps a cluster down that `promote --take-over` has declared lost (docs/architecture/sites.md).
 * Nothing waits for the repository: a child process reads it while the cluster goes on.
 */
import { isBinding } from '../../common/identity/lock-out.ts';
import { keepLockOut, readKeptLockOut } from '../../common/process/lock-out-file.ts';
import { changeDocument, readDocument } from '../../consensus/change.ts';
import { LOCK_OUTS_KEY, SECRETS_KEY, SPEC_KEY } from '../../consensus/store.ts';
import type { LockOutsDocument } from '../../contract/documents.ts';
import { declaredLost, resolved } from '../../decide/notify/occurrences.ts';
import { startJob } from '../../jobs/start.ts';
import type { ClusterDocument } from '../../model/api.ts';
import type { LockOut } from '../../model/lock-out.ts';
import type { Alert } from '../../model/notify.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { agentDir } from '../../system/home.ts';
import { type Lifecycle, sleep } from '../../system/lifecycle.ts';
import type { Needs } from '../needs.ts';
import type { Notifier } from '../notify/notifier.ts';
import { namedRepositories, repositoriesOf } from '../../contract/repositories.ts';

const EVERY_MS = 500;
/** While there is a cause for reading, the time from one start to the next doubles within these limits. */
const PAUSE_MS = { least: 5_000, most: 15_000 };
const READ_TIMEOUT_MS = 30_000;

type Watcher = Needs<'home' | 'config' | 'log' | 'tell' | 'now' | 'store' | 'view'> &
  Needs<'members' | 'decider' | 'isDecider' | 'voters' | 'lastStatus'> & {
    notifier: Pick<Notifier, 'send'>;
  };

/** Resolves when the view has the lock-out that an earlier agent of this host has found. */
export async function watchForLockOut(agent: Watcher, life: Lifecycle): Promise<void> {
  const watch = new LockOutWatch(agent);
  await watch.load();
  life.every(EVERY_MS, 'looking for a lock-out', () => watch.read(life.signal));
  life.every(EVERY_MS, 'telling of a lock-out', async () => watch.announce());
  life.every(EVERY_MS, 'keeping a lock-out', () => watch.keep());
  life.every(EVERY_MS, 'recording a lock-out', () => watch.record());
}

class LockOutWatch {
  readonly #agent: Watcher;
  readonly #dir: string;
  /** What the agent's file has. */
  #kept: LockOut | null = null;
  /** The alert that this agent has sent, until it is resolved. */
  #alert: Alert | null = null;
  /** False until the repositories have been read once. */
  #hasRead = false;
  #readAt = -Infinity;
  #pauseMs = PAUSE_MS.least;

  constructor(agent: Watcher) {
    this.#agent = agent;
    this.#dir = agentDir(agent.home, agent.config.cluster, agent.config.host);
  }

  async load(): Promise<void> {
    this.#kept = await readKeptLockOut(this.#dir);
    if (this.#kept !== null) this.#agent.view.assumeLockOut(this.#kept);
  }

  /**
   * Reads the repositories after the agent's start, and while the status does not show that the
   * cluster can write to them. The archiver and the backups notice a lock-out, but can't verify it.
   */
  async read(signal: AbortSignal): Promise<void> {
    const { home, config, view, log, now } = this.#agent;
    const spec = view.cluster?.document.spec;
    // A take-over is made on another host.
    if (spec === undefined || Object.keys(spec.hosts).length < 2) return;
    if (view.secrets === null || view.lockOut !== null) return;
    if (this.#hasRead && !this.#isInDoubt()) return void (this.#pauseMs = PAUSE_MS.least);
    const folders = Object.values(spec.groups).flatMap((one) => {
      const systemIdentifier = view.groups.get(one.name)?.record.systemIdentifier;
      if (systemIdentifier == null) return [];
      return namedRepositories(one).map((named) => ({
        ...named,
        group: one.name,
        systemIdentifier,
      }));
    });
    if (folders.length === 0 || now() < this.#readAt) return;
    this.#readAt = now() + this.#pauseMs;
    const limit = new AbortController();
    void sleep(READ_TIMEOUT_MS, signal).then(() => limit.abort());
    const input = { home, cluster: config.cluster, folders };
    try {
      await startJob('lockOuts', input, limit.signal, (found) => this.#take(found)).result;
    } catch (err) {
      // Not every host has access to the repository.
      log.debug({ err }, 'could not look for a lock-out');
    }
    this.#hasRead = true;
    this.#pauseMs = Math.min(2 * this.#pauseMs, PAUSE_MS.most);
  }

  #isInDoubt(): boolean {
    if (this.#agent.view.cluster?.document.stopped === true) return false;
    const groups = this.#agent.lastStatus()?.groups;
    return (
      groups === undefined ||
      groups
        .flatMap(repositoriesOf)
        .some(
          ({ archive, backups }) =>
            archive.state !== 'streaming' || (backups?.errors.length ?? 0) > 0,
        )
    );
  }

  #take(found: LockOut | undefined): void {
    const { config, view, members } = this.#agent;
    if (found === undefined || view.lockOut !== null || view.isOverruled(found)) return;
    if (view.secrets === null || !isBinding(found, config.clusterId, view.secrets)) return;
    // The take-over is being made on this host, and ends this agent next.
    if (members.detached().some(({ owner }) => owner.cluster === found.successor)) return;
    view.assumeLockOut(found);
  }

  async keep(): Promise<void> {
    const { lockOut } = this.#agent.view;
    if (lockOut?.signature === this.#kept?.signature) return;
    await keepLockOut(this.#dir, lockOut);
    this.#kept = lockOut;
  }

  /** The leading agent sends the alert, and so does each agent that reaches none. */
  announce(): void {
    const agent = this.#agent;
    const { lockOut } = agent.view;
    if (lockOut === null) {
      if (this.#alert !== null) agent.notifier.send(resolved(this.#alert));
      this.#alert = null;
    } else if (this.#alert === null && (agent.isDecider || agent.lastStatus() === null)) {
      this.#alert = declaredLost(lockOut);
      agent.tell({ level: 'error', kind: 'declared-lost', message: this.#alert.summary });
      agent.notifier.send(this.#alert);
    }
  }

  /** Puts the lock-out into the cluster's state. A host without a vote can only report it. */
  async record(): Promise<void> {
    const agent = this.#agent;
    const { config, store, view } = agent;
    if (agent.isDecider)
      for (const heard of agent.decider.agents.values()) this.#take(heard.lockOut);
    const { lockOut, lockOuts } = view;
    if (lockOut === null || lockOuts?.inForce !== undefined) return;
    if (store.leadership().leader === null) return;
    // This host may have verified it with credentials that were replaced in its absence.
    const secrets = await readDocument<SecretsDocument>(store, SECRETS_KEY);
    if (secrets === null || !isBinding(lockOut, config.clusterId, secrets))
      return view.assumeLockOut(null);
    if (!agent.voters().includes(config.host)) return;
    const after = await changeDocument<LockOutsDocument>(store, LOCK_OUTS_KEY, (before) =>
      before?.inForce !== undefined || before?.overruled.includes(lockOut.signature)
        ? before
        : { overruled: [], ...before, inForce: lockOut },
    );
    // This also stops an agent that does not read the lock-outs.
    if (after?.inForce !== undefined) await storeStopped(store, true);
  }
}

/** Unlike setStopped(), it does not go by the view, which a lock-out changes. */
const storeStopped = (store: Watcher['store'], stopped: boolean): Promise<unknown> =>
  changeDocument<ClusterDocument>(store, SPEC_KEY, (before) =>
    before === null || before.stopped === stopped ? before : { ...before, stopped },
  );

/**
 * Starts the cluster again, which from then on ignores this lock-out. For the leading agent.
 * @throws `usage` if there is none
 */
export async function overruleLockOut(
  { config, store, view, tell }: Needs<'config' | 'store' | 'view' | 'tell'>,
  by: string | undefined,
): Promise<void> {
  const { lockOut } = view;
  if (lockOut === null)
    throw new PgorbitError('usage', `no lock-out keeps cluster ${config.cluster} stopped`, {
      hint: '`pgorbit up` starts a stopped cluster, and `pgorbit resume` ends a pause',
    });
  await changeDocument<LockOutsDocument>(store, LOCK_OUTS_KEY, (before) => ({
    overruled: [...(before?.overruled ?? []), lockOut.signature],
  }));
  await storeStopped(store, false);
  const message = `the lock-out by cluster ${lockOut.successor} was overruled, and this cluster starts again`;
  tell({ level: 'warning', kind: 'lock-out-overruled', message, by });
}
