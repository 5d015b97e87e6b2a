/** Carries out the stored change on the leading agent, phase by phase, and says how far it is. */
import { leaderless } from '../../common/rpc/silence.ts';
import { CHANGE_KEY } from '../../consensus/store.ts';
import type { ChangeDocument, ChangePhase, ChangeProgress } from '../../model/change.ts';
import { hasCode, PgorbitError, toReport } from '../../system/errors.ts';
import { Bell, type Lifecycle } from '../../system/lifecycle.ts';
import { SerialQueue } from '../../system/serial-queue.ts';
import { NO_CHANGE, requestsIn, withoutPending, withoutRunning } from './document.ts';
import { PHASES, type ChangeNeeds } from './phases.ts';

/** How often a phase that waits looks again, and how often if what it waits for is broken. */
const POLL_MS = 100;
const STUCK_POLL_MS = 500;

type Activity = Pick<ChangeProgress, 'step' | 'detail' | 'stuck'>;

export class ChangeRunner {
  /** For revisions of the manifest that this agent has only completed with defaults, the next one. */
  readonly restated = new Map<number, number>();
  readonly #agent: ChangeNeeds;
  readonly #bell = new Bell();
  /** What the phase is doing. It is not stored: a new leading agent finds it out again. */
  #activity: (Activity & { revision: number }) | null = null;
  /** The drain that is under way, which outlasts a short lapse of the leadership. */
  #drain: { id: string; abort: AbortController } | null = null;
  readonly #queue = new SerialQueue();
  #activeSince = 0;
  readonly #stopping = new AbortController();
  /** Aborts when the agent stops, and ends the jobs of a change. */
  readonly stopping: AbortSignal = this.#stopping.signal;

  constructor(agent: ChangeNeeds) {
    this.#agent = agent;
  }

  get document(): ChangeDocument {
    return this.#agent.view.change?.document ?? NO_CHANGE;
  }

  start(life: Lifecycle): void {
    life.signal.addEventListener('abort', () => {
      this.#drain?.abort.abort();
      this.#stopping.abort(leaderless());
    });
    life.run('changing the cluster', async (signal) => {
      while (!signal.aborted) {
        const phase = this.#due();
        if (phase !== null)
          await (
            phase === 'apply' ? this.inTurn(() => this.applyPending()) : this.#run(phase)
          ).catch((error: unknown) =>
            this.#agent.log.warn({ err: error, phase }, 'the change is held up'),
          );
        const pause = this.#activity?.stuck === true ? STUCK_POLL_MS : POLL_MS;
        await this.#bell.wait(phase === null ? Infinity : pause, signal);
      }
    });
  }

  /** Called when a document or the leadership has changed. */
  look(): void {
    const drain = this.#drain;
    if (drain !== null) {
      const { store, view } = this.#agent;
      const { self, leader } = store.leadership();
      // A mandate that lapses for a moment must not undo hours of copying.
      const isRelieved = !self && leader !== null;
      const isGivenUp = this.document.pending?.request.id !== drain.id;
      if (isRelieved || isGivenUp || view.cluster?.document.stopped === true) drain.abort.abort();
    }
    this.#bell.ring();
  }

  /** Runs `work` while no other request is planned and no manifest is put in force. */
  inTurn<T>(work: () => Promise<T>): Promise<T> {
    return this.#queue.run(work);
  }

  /** Puts the manifest of the pending change in force, if that is due. The caller has the turn. */
  async applyPending(): Promise<void> {
    if (this.document.pending?.phase === 'apply') await this.#run('apply');
  }

  /**
   * @param id default: the newest change that is running, else the one that has ended last
   * @returns null if there has been no change
   * @throws `usage` for an id that is not known any more
   */
  progress(id = requestsIn(this.document).at(-1)?.id): ChangeProgress | null {
    if (id === undefined) return null;
    const { pending, running, ended } = this.document;
    const command = requestsIn(this.document).find((one) => one.id === id)?.command;
    if (command === undefined)
      throw new PgorbitError('usage', `the agents know no change ${id}`, {
        hint: 'only the last changes are remembered; `pgorbit status` shows the cluster as it is now',
      });
    const result = ended.find(({ request }) => request.id === id);
    if (result !== undefined) {
      const { error, warnings, keyHolders } = result;
      const state = error === null ? 'done' : 'failed';
      const idle = { phase: null, step: '', detail: '', stuck: false };
      return { id, command, state, ...idle, error, warnings, keyHolders };
    }
    const { phase } = pending?.request.id === id ? pending : running!;
    const nothing = { error: null, warnings: [], keyHolders: [] };
    return { id, command, state: 'running', phase, ...this.#activityIn(phase), ...nothing };
  }

  #activityIn(phase: ChangePhase): Activity {
    const { view } = this.#agent;
    const { step } = PHASES[phase];
    if (view.cluster?.document.stopped === true)
      return { step, detail: 'the cluster was stopped by `pgorbit down`', stuck: true };
    if (view.isPaused) return { step, detail: 'the cluster is paused', stuck: true };
    if (phase !== this.#due() || this.#activity?.revision !== view.change?.revision)
      return { step, detail: '', stuck: false };
    const { revision: _, ...activity } = this.#activity!;
    return activity;
  }

  /** The phase to work on now, if any. */
  #due(): ChangePhase | null {
    const phase = (this.document.pending ?? this.document.running)?.phase ?? null;
    const { view, isDecider } = this.#agent;
    const rests = phase !== 'apply' && (view.cluster?.document.stopped !== false || view.isPaused);
    const isHeld = view.obstacle() !== null || !view.isReadable(CHANGE_KEY);
    return rests || isHeld || !isDecider ? null : phase;
  }

  /** Makes one attempt at a phase. Throws if its outcome is unknown, and it has to be repeated. */
  async #run(phase: ChangePhase): Promise<void> {
    const agent = this.#agent;
    const { revision, document } = agent.view.change!;
    const abort = new AbortController();
    if (phase === 'drain') this.#drain = { id: document.pending!.request.id, abort };
    if (this.#activity?.revision !== revision) {
      this.#activity = { revision, step: PHASES[phase].step, detail: '', stuck: false };
      this.#activeSince = performance.now();
    }
    const waitedMs = performance.now() - this.#activeSince;
    const activity = this.#activity;
    const progress = {
      step: (step: string): void => {
        if (step !== activity.step) Object.assign(activity, { step, detail: '', stuck: false });
      },
      detail: (detail: string): void => void Object.assign(activity, { detail, stuck: false }),
      stuck: (detail: string): void => void Object.assign(activity, { detail, stuck: true }),
    };
    // The write is refused if another change has been accepted meanwhile, or another agent leads.
    const store = async (next: ChangeDocument): Promise<boolean> =>
      (await agent.store.compareAndSet(CHANGE_KEY, revision, next)).ok;
    const next = await PHASES[phase]
      .run({
        agent,
        document,
        signal: phase === 'drain' ? abort.signal : this.stopping,
        progress,
        waitedMs,
      })
      .catch(async (cause: unknown) => {
        if (abort.signal.aborted) return null;
        if (hasCode(cause, 'agent-unreachable', 'timed-out')) throw cause;
        const error = toReport(cause);
        const end = document.pending === null ? withoutRunning : withoutPending;
        if (await store(end(document, error))) {
          const message = `\`${requestsIn(document).at(-1)!.command}\` has failed: ${error.message}`;
          agent.tell({ level: 'error', kind: 'change-failed', message });
        }
        return null;
      });
    if (next === null) return;
    if ('waiting' in next) progress[next.stuck ? 'stuck' : 'detail'](next.waiting.join(', '));
    else await store(next);
  }
}
