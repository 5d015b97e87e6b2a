/** Marks consistent moments of a sharded cluster in one repository, beside the scheduler's work. */
import { readComplete } from '../../backup/archive/complete.ts';
import { MarkWriter } from '../../backup/marks.ts';
import { SystemFolder } from '../../backup/repository.ts';
import { reachShards } from '../../common/client/shards.ts';
import type { Control } from '../../common/control.ts';
import { unarchivedDatanodes } from '../../decide/cluster/shards.ts';
import type { Mark } from '../../contract/backups.ts';
import type { LossyFailover, MarksStatus } from '../../model/backups.ts';
import {
  activityOf,
  awaitedBarriers,
  markMoment,
  postedMoments,
  postMoment,
  type MarkedNode,
  type Moment,
} from '../../sharding/index.ts';
import { toReport } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { ScheduleOrders } from './messages.ts';
import { stateOf } from './state.ts';

const EVERY_MS = 4_000;
/** How often it looks for barriers, and tries again after a failure. */
const POLL_MS = 1_000;
/** An idle cluster gets a mark this often, because one from before a backup can't be used with it. */
const IDLE_MS = 300_000;
/** An attempt fails now and then, for example in a failover. */
const PROBLEM_MS = 30_000;
/** The archivers record this often how far they have come. */
const ARCHIVED_MS = 15_000;

export type MarkerNews = Omit<MarksStatus, 'from'>;

export class Marker {
  readonly #control: Control;
  readonly #orders: () => ScheduleOrders;
  readonly #system: SystemFolder;
  readonly #writer: MarkWriter;
  #nodes: { primaries: string; list: MarkedNode[] } | null = null;
  #last: Mark | null = null;
  /** The IDs of the posted barriers that it has stored. */
  readonly #barriers: string[] = [];
  /** By performance.now(): when it looks for activity next, and when it takes a mark even without. */
  readonly #due = { look: 0, mark: 0 };
  /** The last archived mark, and the later ones. Each has every commit before `until`. */
  readonly #covered: { at: number; until: number }[] = [];

  constructor(control: Control, orders: () => ScheduleOrders, system: SystemFolder) {
    this.#control = control;
    this.#orders = orders;
    this.#system = system;
    this.#writer = new MarkWriter(system);
  }

  /** To be called when a backup has ended. */
  markSoon(): void {
    this.#due.mark = 0;
  }

  /** Runs until the signal aborts, and never fails. */
  async run(signal: AbortSignal, tell: (news: MarkerNews) => void): Promise<void> {
    // A commit that waits in a former primary would never end.
    const watch = setInterval(() => this.#closeIfOutdated(), POLL_MS);
    signal.addEventListener('abort', () => this.#close());
    let [succeeded, told] = [performance.now(), -Infinity];
    let problem: string | null = null;
    let failover: string | undefined;
    while (!signal.aborted) {
      const failure = await this.#mark().then(
        () => null,
        (error: unknown) => toReport(error).message,
      );
      const now = performance.now();
      if (failure === null) succeeded = now;
      const next: string | null = now - succeeded > PROBLEM_MS ? failure : null;
      const lossyFailover = this.#lossyFailover;
      if (next !== problem || lossyFailover?.at !== failover || now - told > ARCHIVED_MS) {
        failover = lossyFailover?.at;
        const until = await this.#restorableUntil().catch(() => null);
        tell({ until, problem: (problem = next), ...(lossyFailover && { lossyFailover }) });
        if (until !== null) told = now;
      }
      await sleep(problem === null ? POLL_MS : EVERY_MS, signal);
    }
    clearInterval(watch);
    this.#close();
  }

  async #mark(): Promise<void> {
    const { document, group, repository } = this.#orders();
    const [unarchived] = unarchivedDatanodes(document.spec, group, repository.archive.to);
    if (unarchived !== undefined)
      throw new Error(
        `${unarchived} does not archive its WAL here: run \`pgorbit up\`. It must have no \`archive\` in another place, and a member on a host that may archive`,
      );
    const nodes = await this.#connect();
    const { sql: gtm } = nodes[0]!;
    const [began, now, due] = [Date.now(), performance.now(), this.#due];
    const awaited = await awaitedBarriers(gtm);
    if (awaited.length === 0 && now < due.look) return;
    const read = (): ReturnType<typeof postedMoments<Moment & Mark>> =>
      postedMoments(gtm, this.#barriers);
    let posted = await read();
    const isIdle = (await activityOf(nodes)) === posted.at(-1)?.moment.activity;
    if (!isIdle || awaited.length > 0 || now >= due.mark) {
      const lossyFailover = this.#lossyFailover;
      const moment = await markMoment(nodes, document.spec.groups[group]!.sharding!.engine);
      await postMoment(gtm, { ...moment, ...(lossyFailover && { lossyFailover }) }, awaited);
      due.mark = now + IDLE_MS;
      posted = await read();
    }
    for (const { id, barrier, moment } of posted) {
      const { activity: _, ...mark } = moment;
      if (barrier !== null) {
        await this.#writer.addBarrier(mark, barrier);
        this.#barriers.push(id);
      } else if (mark.at !== this.#last?.at) {
        await this.#writer.add(mark);
        this.#last = mark;
        this.#covered.push({ at: mark.at, until: mark.at });
      }
    }
    due.look = now + EVERY_MS - POLL_MS / 2;
    const last = this.#covered.at(-1);
    if (last !== undefined) last.until = Math.max(last.until, began);
  }

  get #lossyFailover(): LossyFailover | undefined {
    const groups = this.#groups;
    return this.#orders()
      .status.groups.flatMap(({ name: group, lossyFailoverAt: at }) =>
        at !== undefined && groups.includes(group) ? { group, at } : [],
      )
      .sort((a, b) => b.at.localeCompare(a.at))[0];
  }

  /** Null unless all archives are known to have one of its marks. */
  async #restorableUntil(): Promise<string | null> {
    if (this.#last === null) return null;
    const times: number[] = [];
    for (const [group, { systemIdentifier }] of Object.entries(this.#last.groups)) {
      const { store } = this.#system;
      const folder = SystemFolder.of(store, this.#orders().cluster, group, systemIdentifier);
      times.push((await readComplete(folder))?.at ?? 0);
    }
    const archived = Math.min(...times);
    const index = this.#covered.findLastIndex(({ at }) => at <= archived);
    if (index < 0) return null;
    this.#covered.splice(0, index);
    return new Date(Math.min(archived, this.#covered[0]!.until)).toISOString();
  }

  get #groups(): string[] {
    const { document, group } = this.#orders();
    return [group, ...document.spec.groups[group]!.sharding!.datanodes];
  }

  get #primaries(): string {
    const { status, secrets } = this.#orders();
    const of = (name: string): unknown => {
      const group = status.groups.find((one) => one.name === name);
      return [name, group?.term, group?.members.find((one) => one.name === group.primary)?.pid];
    };
    return JSON.stringify([secrets.agent, this.#groups.map(of)]);
  }

  async #connect(): Promise<MarkedNode[]> {
    this.#closeIfOutdated();
    if (this.#nodes !== null) return this.#nodes.list;
    const primaries = this.#primaries;
    const servers = await reachShards(this.#control, stateOf(this.#orders));
    const list = this.#groups.map((name) => {
      const connect = servers.primary(name);
      return { name, connect, sql: connect('postgres') };
    });
    this.#nodes = { primaries, list };
    return list;
  }

  #closeIfOutdated(): void {
    if (this.#nodes?.primaries !== this.#primaries) this.#close();
  }

  #close(): void {
    for (const { sql } of this.#nodes?.list ?? []) void sql.close().catch(() => undefined);
    this.#nodes = null;
  }
}
