/**
 * Distributes the cluster's status to all agents, for the topology feed and for the pgorbit views
 * on every node. The leading agent sends the status to all agents, and each agent writes it into
 * files in the data directories of its members. None of this passes through WAL.
 */
import type { StatusDocument } from '../../model/api.ts';
import type { MemberReport } from '../../model/report.ts';
import type { HostMembers } from '../host/members.ts';
import type { Account } from '../../system/account.ts';
import { ViewsFeed } from '../../members/postgres/views/feed.ts';
import type { EventLog } from './event-log.ts';
import type { Log } from '../../system/log.ts';
import { Bell } from '../../system/lifecycle.ts';
import { READABLE_STATES } from '../../topology/topology.ts';
import type { RecordAt } from '../documents.ts';

/** An unchanged status is sent again after this time, because the views show its age. */
const REPEAT_MS = 4_000;

export interface BulletinOptions {
  account: Account;
  members: HostMembers;
  events: EventLog;
  announce: (document: StatusDocument) => void;
  /** Called when `newest` has changed. */
  onNews: () => void;
  log: Log;
  /** Monotonic time, in milliseconds. */
  now: () => number;
}

export class Bulletin {
  readonly #options: BulletinOptions;
  readonly #feed: ViewsFeed;
  /** The last status that the leading agent has sent; null if there is none yet. */
  newest: StatusDocument | null = null;
  /** Rings when the status should be sent before its time. */
  readonly due = new Bell();
  #receivedAt = 0;
  #told = { text: '', at: -Infinity };

  constructor(options: BulletinOptions) {
    const { account, now, log } = options;
    this.#options = options;
    this.#feed = new ViewsFeed({
      account,
      now,
      date: () => new Date(),
      onError: (error, what) =>
        log.warn({ err: error, what }, 'the views on this host could not be updated'),
    });
  }

  /**
   * Called on the leading agent: sends the status to all other agents and to the members of this
   * host.
   */
  async publish(document: StatusDocument): Promise<void> {
    const text = JSON.stringify(document);
    const { now, announce } = this.#options;
    if (text === this.#told.text && now() - this.#told.at < REPEAT_MS) return;
    this.#told = { text, at: now() };
    announce(document);
    await this.take(document);
  }

  /** An agent whose disk hangs can't store these records, and learns of a failover from the status. */
  hurryFor(groups: Iterable<RecordAt>): void {
    for (const { record } of groups)
      if (record.promotion?.hung || record.stallFailovers !== undefined) this.due.ring();
  }

  /**
   * A group is healthy as soon as its replicas stream, but the routers send all reads to the
   * primary until the status has told them so. The logins through the routers that a new primary
   * needs for its health also begin only then.
   */
  hurryForMembers(
    reportOf: (group: string, member: string) => Pick<MemberReport, 'state' | 'pid'> | undefined,
  ): void {
    for (const group of this.newest?.groups ?? [])
      for (const { name, state, pid } of group.members) {
        const now = reportOf(group.name, name);
        if (now?.state === 'streaming' && !READABLE_STATES.has(state)) this.due.ring();
        const isShown = state === 'unknown' || (state === 'running' && pid === now?.pid);
        if (now?.state === 'running' && !isShown) this.due.ring();
      }
  }

  /** `newest`, with the time since it has arrived. */
  aged(): { status: StatusDocument; ageMs: number } | null {
    return this.newest && { status: this.newest, ageMs: this.#options.now() - this.#receivedAt };
  }

  take(document: StatusDocument): Promise<void> {
    const { events, members, onNews } = this.#options;
    this.newest = document;
    this.#receivedAt = this.#options.now();
    onNews();
    members.noteStatus(document);
    return this.#feed.update(document, events.newest(), members.dataFolders());
  }
}
