/**
 * The interface between an operation and its caller. The command line is one such caller; the
 * operations don't depend on a terminal.
 */
import { hostname, userInfo } from 'node:os';
import type { Change } from '../manifest/diff.ts';
import { PgorbitError } from '../system/errors.ts';
import type { OrbitEvent } from '../system/event.ts';
import { sleep } from '../system/lifecycle.ts';

export interface Control {
  /** PGORBIT_HOME: the folder of this machine's clusters. */
  readonly home: string;
  readonly env: NodeJS.ProcessEnv;
  /** The folder that relative paths are resolved against. */
  readonly cwd: string;
  /** The name of the selected cluster; undefined: the only cluster in `home`. */
  readonly wantedCluster: string | undefined;
  /** The time limit in milliseconds, or undefined for the operation's default. */
  readonly timeoutMs: number | undefined;
  /** Aborted when the caller stops waiting. The operation then throws `Interrupted`. */
  readonly signal: AbortSignal;
  readonly progress: Progress;
  /** Who has asked, if that is not the user of this process. */
  readonly by?: string;
}

/** Who begins the operations of this caller. */
export function actorOf({ by, env }: Control): string {
  try {
    return by ?? `${env['SUDO_USER'] || userInfo().username}@${hostname()}`;
  } catch {
    // In a container, the user may have no name.
    return `${process.getuid!()}@${hostname()}`;
  }
}

/** Reports the progress of an operation. All texts are meant for people. */
export interface Progress {
  /** Begins a step and ends the previous one. */
  step(text: string): void;
  /** Reports what the current step is waiting for, or how far it has got. */
  detail(text: string): void;
  /** Ends the current step. `result` is shown after its name. */
  done(result?: string): void;
  /** Reports useful information that is not part of a step. */
  note(text: string): void;
  /** Reports a problem that the caller should act on. */
  warn(text: string): void;
  /** Reports a result before the operation ends. */
  report(news: News): void;
  /** The message to show on an interruption: which work continues, and how to watch it. */
  background: string | undefined;
}

export const SILENT: Progress = {
  step: () => undefined,
  detail: () => undefined,
  done: () => undefined,
  note: () => undefined,
  warn: () => undefined,
  report: () => undefined,
  background: undefined,
};

export type News =
  /** The changes that are about to be made. */
  | { kind: 'changes'; changes: Change[] }
  /** The operation waits for a remote host, on which the user must run the join command. */
  | { kind: 'invitation'; invitation: Invitation }
  /** An event in the cluster while the operation is waiting. */
  | { kind: 'event'; event: OrbitEvent };

export interface Invitation {
  host: string;
  token: string;
  /** When the token expires, in ISO 8601 format. */
  expires: string;
  /** The command to run on the host's machine. */
  command: string;
}

/** Thrown by an operation whose caller has stopped waiting. */
export class Interrupted extends Error {
  constructor() {
    super('interrupted');
    this.name = 'Interrupted';
  }
}

/** A time limit, measured with the monotonic clock. */
export class Deadline {
  readonly limitMs: number;
  readonly #end: number;
  readonly #signal: AbortSignal;

  /** @param defaultMs the time limit if the caller sets none */
  constructor({ timeoutMs, signal }: Control, defaultMs: number) {
    this.limitMs = timeoutMs ?? defaultMs;
    this.#end = performance.now() + this.limitMs;
    this.#signal = signal;
  }

  get leftMs(): number {
    return Math.max(0, this.#end - performance.now());
  }

  /**
   * Waits for `ms`, or until the time limit if that is sooner. Throws `Interrupted`, or `timed-out`
   * with the message returned by `late`.
   */
  async rest(ms: number, late: () => { message: string; hint?: string }): Promise<void> {
    if (this.leftMs === 0) {
      const { message, hint } = late();
      throw new PgorbitError('timed-out', message, { hint });
    }
    await sleep(Math.min(ms, this.leftMs), this.#signal);
    if (this.#signal.aborted) throw new Interrupted();
  }
}
