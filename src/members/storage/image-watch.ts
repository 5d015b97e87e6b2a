/**
 * Watches a member's attachment and its storage host. The member's loop may itself be waiting for the
 * image, so this has a timer of its own and opens no file in it.
 */
import type { ImageState } from '../../model/images.ts';
import type { MemberProblem } from '../../model/report.ts';
import type { Clock } from '../../system/clock.ts';
import { toReport } from '../../system/errors.ts';
import type { AttachmentState } from '../../volume/network/attachment.ts';
import { compareProblems } from '../postgres/problems.ts';
import type { User } from './storage.ts';

type Finding = Omit<MemberProblem, 'since'>;

const WATCH_MS = 250;
const ASK_MS = 1_000;
/** One bad answer means nothing: the agent may be restarting, or the image being replaced. */
const BAD_ANSWERS = 2;
/** A candidate stores at least the segment that it restores, and that of its new timeline. */
const TAKE_OVER_BYTES = 32 * 1024 * 1024;

export interface Watched {
  clock: Clock;
  /** The name of the storage host. */
  host: string;
  state(): AttachmentState;
  look(): Promise<ImageState>;
  /** Whether the member already reports why it has no image. */
  hasError(): boolean;
}

export class ImageWatch {
  readonly #of: Watched;
  readonly #user: User;
  #problems: MemberProblem[] = [];
  #cancel: (() => void) | null = null;
  #askAt = 0;
  #bad: { finding: Finding; times: number } | null = null;

  constructor(of: Watched, user: User) {
    this.#of = of;
    this.#user = user;
    this.#cancel = of.clock.after(WATCH_MS, () => this.#tick());
  }

  get problems(): MemberProblem[] {
    return this.#problems;
  }

  /** Ends the problems without an event, because an error takes their place. */
  forget(): void {
    this.#problems = [];
  }

  stop(): void {
    this.#cancel?.();
  }

  #tick(): void {
    const { clock, host } = this.#of;
    this.#cancel = clock.after(WATCH_MS, () => this.#tick());
    if (clock.now() >= this.#askAt) void this.#ask();
    const { is } = this.#of.state();
    if (is === 'ended') return this.#user.wake();
    if (this.#of.hasError()) return this.forget();
    const bad = this.#bad !== null && this.#bad.times >= BAD_ANSWERS ? [this.#bad.finding] : [];
    const found = is === 'silent' ? [silence(host)] : bad;
    if (found.length + this.#problems.length === 0) return;
    const { problems, events } = compareProblems(this.#problems, found, new Date().toISOString());
    if (events.length === 0) return;
    this.#problems = problems;
    this.#user.wake();
    for (const event of events) this.#user.tell(event);
  }

  async #ask(): Promise<void> {
    const { clock } = this.#of;
    this.#askAt = Infinity;
    const finding = await this.#of.look().then((state) => this.#judge(state), noFence);
    const times = finding?.code === this.#bad?.finding.code ? (this.#bad?.times ?? 0) : 0;
    this.#bad = finding && { finding, times: finding === NO_ROOM ? BAD_ANSWERS : times + 1 };
    this.#askAt = clock.now() + ASK_MS;
  }

  #judge(state: ImageState): Finding | null {
    const { host } = this.#of;
    if (state.isDeleted && this.#of.state().is !== 'none') return deleted(host, state);
    return state.space.free < TAKE_OVER_BYTES ? NO_ROOM : null;
  }
}

const silence = (host: string): Finding => ({
  code: 'storage-silent',
  level: 'warning',
  message: `the storage host ${host} does not answer, so nothing can be written`,
  hint: `look at ${host} and the network; the member continues when it answers`,
});

const NO_ROOM: Finding = {
  code: 'fence-unavailable',
  level: 'warning',
  message: 'it could not take over in a failover: the volume is full',
  hint: '`pgorbit volume grow`, or remove a replica',
};

function noFence(error: unknown): Finding {
  const { message, hint = "see the log of the storage host's agent" } = toReport(error);
  return {
    code: 'fence-unavailable',
    level: 'warning',
    message: `it could not take over in a failover: ${message}`,
    hint,
  };
}

const deleted = (host: string, { dir }: ImageState): Finding => ({
  code: 'image-deleted',
  level: 'warning',
  message: `its image in ${dir} on ${host} has been deleted, and exists only while it stays attached`,
  hint: 'for a replica, `pgorbit reinit MEMBER`; for the primary, stop its clients, and when a replica has no lag run `pgorbit promote REPLICA --force --accept-loss`',
});
