/**
 * Watches whether a primary hangs, and kills one that hangs and has been replaced. The member's loop
 * may itself be waiting for the disk that hangs, so this has a timer of its own and opens no file.
 */
import type { Postmaster } from '../../engine/postmaster.ts';
import type { MemberProblem } from '../../model/report.ts';
import { STALL_PROBLEMS, stallKindOf, stallTimeoutOf, type Stall } from '../../model/stall.ts';
import { inStep } from '../../system/lifecycle.ts';
import type { PostgresClient } from './client.ts';
import { isDeposed, mayKeepWriting } from './may-write.ts';
import type { Member } from './member.ts';
import type { Observation } from './observe.ts';
import { compareProblems, type Finding } from './problems.ts';
import { StallJudge } from './standstill.ts';

const ON_CEPH =
  'its disk is on Ceph, so look at `ceph health detail`; commits continue when Ceph serves them';

/** The interval between two looks: normally, and during a standstill. */
const EVERY_MS = 500;
const SUSPECTING_MS = 200;
/** If the member's loop has not asked the server for this long, the watch asks it. */
const STALE_MS = 1_500;
/** How long a process waits for a disk before a commit tests the WAL, and between such tests. */
const TEST_MS = 1_000;
const KNOCK_MS = 1_000;

interface Watched {
  postmaster: Postmaster;
  judge: StallJudge;
  calledAfter: number | null;
}

export class StallWatch {
  readonly #member: Member;
  #watched: Watched | null = null;
  #killed: Postmaster | null = null;
  #problems: MemberProblem[] = [];
  #cancel: (() => void) | null = null;
  /** The loop's last observation, and when it was new. */
  #loop: { saw: Observation | null; at: number } = { saw: null, at: 0 };
  #answer: Observation | null = null;
  #session: PostgresClient | null = null;
  #asking = false;
  #testedAt = -Infinity;

  constructor(member: Member) {
    this.#member = member;
  }

  get stall(): Stall | null {
    const watched = this.#watched;
    return watched?.postmaster === this.#member.server.postmaster ? watched.judge.stall : null;
  }

  /** Whether the member's last server was killed here. */
  get hasKilled(): boolean {
    const { postmaster } = this.#member.server;
    return this.#killed !== null && (postmaster === null || postmaster === this.#killed);
  }

  /** Adds the stall to the member's other problems, in place of a less exact one with its code. */
  addTo(problems: MemberProblem[]): MemberProblem[] {
    const [own] = this.#problems;
    return own === undefined
      ? problems
      : [own, ...problems.filter(({ code }) => code !== own.code)];
  }

  /** Looks at the server now, and from then on regularly for as long as it is a primary's. */
  look(): void {
    const { server, orders, observation, environment, suspension } = this.#member;
    const { postmaster } = server;
    const { clock, activityOf, blockedChildOf } = environment.machine;
    suspension.look();
    if (!this.hasKilled) this.#killed = null;
    if (this.#watched !== null && (this.#watched.postmaster !== postmaster || suspension.isOn))
      this.stop();
    if (postmaster === null || suspension.isOn) return;
    if (orders.goal.kind === 'primary' || observation?.inRecovery === false)
      this.#watched ??= {
        postmaster,
        judge: new StallJudge(),
        calledAfter: null,
      };
    const watched = this.#watched;
    if (watched === null) return;
    const now = clock.now();
    const { judge, calledAfter } = watched;
    const { pid } = postmaster.id;
    this.#ask(judge, now);
    // A server that starts or stops does not answer, and has much to write.
    const isBusy = server.stopping || this.#loop.at === 0;
    const answer = isBusy ? { flushed: null, waiter: null } : this.#answer;
    const recovers = orders.goal.kind === 'primary' && this.#member.observer.recovers;
    judge.look({ now, postmaster: pid, calledAfter, answer, recovers, activityOf, blockedChildOf });
    this.#call(watched);
    this.#killIfReplaced(watched);
    this.#report(judge.stall);
    this.#cancel?.();
    this.#cancel = clock.after(judge.suspects ? SUSPECTING_MS : inStep(EVERY_MS, now), () =>
      this.look(),
    );
  }

  stop(): void {
    this.#cancel?.();
    this.#watched = null;
    this.#problems = [];
    this.#loop = { saw: null, at: 0 };
    this.#answer = null;
    this.#close();
  }

  /** Takes the loop's observation if there is a new one, and otherwise asks the server. */
  #ask(judge: StallJudge, now: number): void {
    const { observation, server } = this.#member;
    if (observation !== this.#loop.saw) {
      this.#loop = { saw: observation, at: now };
      this.#answer = observation;
    }
    const isStale = observation !== null && now - this.#loop.at > STALE_MS;
    const tests = judge.unconfirmedMs >= TEST_MS && now - this.#testedAt >= TEST_MS;
    if (this.#asking) return;
    if (server.stopping || !(isStale || tests)) return this.#close();
    if (tests) this.#testedAt = now;
    const session = (this.#session ??= this.#member.connections.toSelf());
    this.#asking = true;
    void (tests ? session.commitNothing() : Promise.resolve())
      .then(() => session.observe())
      .catch(() => null)
      .then((answer) => {
        this.#asking = false;
        if (session === this.#session) this.#answer = answer;
      });
  }

  #close(): void {
    void this.#session?.close();
    this.#session = null;
  }

  /** If clients get no answer, opens a connection to see whether that wakes the postmaster. */
  #call(watched: Watched): void {
    const { observer, orders, environment, server } = this.#member;
    const isRefused = observer.problems.present.some(({ code }) => code === 'clients-refused');
    if (server.stopping || (this.#answer !== null && !isRefused)) return;
    const { machine } = environment;
    const activity = machine.activityOf(watched.postmaster.id.pid);
    if (activity?.state !== 'sleeping' || activity.runs === watched.calledAfter) return;
    machine.knock(orders.record.address, orders.record.port, KNOCK_MS, (failure) => {
      if (failure === null) watched.calledAfter = activity.runs;
    });
  }

  /** A server that hangs obeys no request to shut down, and clients would keep waiting for it. */
  #killIfReplaced(watched: Watched): void {
    const member = this.#member;
    const { orders, environment } = member;
    if (this.hasKilled || watched.judge.stall === null || orders.leaves === true) return;
    const isReplaced =
      orders.goal.kind === 'promise' ||
      orders.goal.kind === 'follow' ||
      isDeposed(member) ||
      environment.replaced?.(orders.term) === true;
    if (!isReplaced && mayKeepWriting(member)) return;
    environment.machine.killPostgres(watched.postmaster);
    this.#killed = watched.postmaster;
    member.tell({
      level: 'warning',
      kind: 'primary-stopped',
      message: `killed ${member.place.member}, which hangs and may no longer accept writes`,
    });
  }

  #report(stall: Stall | null): void {
    if (stall === null && this.#problems.length === 0) return;
    const member = this.#member;
    // A load balancer may end sessions when a check fails, and a short stall must end none.
    const lasts = stall !== null && stall.forMs >= stallTimeoutOf(member.orders.spec);
    const found: Finding[] =
      stall === null
        ? []
        : [
            {
              ...STALL_PROBLEMS[stallKindOf(stall)],
              ...(stall.cause === 'disk' && member.storage.image && { hint: ON_CEPH }),
              ...(lasts && { stops: 'writes' }),
            },
          ];
    const { problems, events } = compareProblems(this.#problems, found, new Date().toISOString());
    this.#problems = problems;
    member.environment.progressed();
    for (const event of events)
      member.tell({ ...event, message: `${member.place.member}: ${event.message}` });
  }
}
