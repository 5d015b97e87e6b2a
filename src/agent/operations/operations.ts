/** Gathers the operations of all stores, tells of their beginning and end, and cancels them. */
import { Announcement, type Announced } from '../../common/announce.ts';
import type { Calls } from '../../common/api/calls.ts';
import { chooseOperation, refuseCancel } from '../../decide/operation/choose.ts';
import { LOCK_ID, type Running } from '../../decide/operation/running.ts';
import { ofRequest, ofResult, progressIn } from '../../decide/operation/stored.ts';
import { withoutHandOver } from '../../decide/site/request.ts';
import type { StatusDocument } from '../../model/api.ts';
import { ended, sentenceOf, type Envelope } from '../../model/operation.ts';
import type { ChangeRunner } from '../change/runner.ts';
import type { Needs } from '../needs.ts';
import type { EventDraft } from '../../system/event.ts';
import { Board } from './board.ts';
import { runningOf } from './running.ts';

type OperationNeeds = Needs<'view' | 'store' | 'decider' | 'keeper' | 'clientOf' | 'config'> &
  Needs<'tell' | 'now' | 'isDecider'> & { changes: ChangeRunner };
type Announce = Calls['POST /v1/operation/announce'];

const runs = ({ state }: Envelope): boolean => state === 'running';

export class Operations {
  readonly #agent: OperationNeeds;
  readonly #isCurrent: () => boolean;
  readonly #board = new Board();
  /** What ran at the last look. Every agent keeps this, so that a new leader repeats no event. */
  #ran = new Map<string, Envelope>();

  constructor(agent: OperationNeeds, isCurrent: () => boolean) {
    this.#agent = agent;
    this.#isCurrent = isCurrent;
  }

  running(): Running {
    return runningOf(this.#agent.view);
  }

  /** The running operations first, and then the newest first. */
  list(status: StatusDocument): Envelope[] {
    return this.#all()
      .map((one) => (runs(one) ? { ...one, ...this.#progress(one, status) } : one))
      .sort((a, b) => +runs(b) - +runs(a) || (b.since ?? '').localeCompare(a.since ?? ''));
  }

  /** Adds the running operations to the status. */
  into(status: StatusDocument): StatusDocument {
    const operations = this.list(status).filter(runs);
    return operations.length === 0 ? status : { ...status, operations };
  }

  /** Writes the events. Called after each change of a document, and regularly on the leader. */
  look(): void {
    const { store, config } = this.#agent;
    if ((store.leadership().leader ?? config.host) !== config.host) this.#board.dropRunning();
    const all = this.#all();
    const ran = this.#ran;
    this.#ran = new Map(all.filter(runs).map((one) => [one.id, one]));
    for (const [id, one] of ran)
      if (!this.#ran.has(id))
        this.#tellEnd(this.#conclude(one) ?? all.find((other) => other.id === id));
    for (const [id, one] of this.#ran) if (!ran.has(id)) this.#tellBeginning(one);
  }

  /** For an operation that this host carries out. */
  announce(what: Announced): Announcement {
    const agent = this.#agent;
    return new Announcement(async (request, signal) => {
      const { self, leader } = agent.store.leadership();
      return self
        ? this.hear(request)
        : agent.clientOf(leader ?? '').call('POST /v1/operation/announce', request, { signal });
    }, what);
  }

  hear({ operation, isNew }: Announce['request']): Announce['answer'] {
    if (!this.#board.has(operation.id)) {
      if (isNew) this.#tellBeginning(operation);
      this.#ran.set(operation.id, operation);
    }
    const canceledBy = this.#board.put(operation, this.#agent.now());
    this.look();
    return { canceledBy };
  }

  /** Each store checks again, in the write that ends the operation. */
  async cancel(id: string, by: string): Promise<void> {
    const { view, decider, keeper } = this.#agent;
    const operation = chooseOperation(this.#all(), id);
    refuseCancel(operation);
    if (!this.#stored().some((one) => one.id === id)) this.#board.cancel(id, by);
    else if (operation.kind === 'site-switchover')
      await keeper.write(view.site!.revision, withoutHandOver(view.site!.document));
    else await decider.operate({ kind: 'cancel', group: operation.group!, by }, id);
  }

  #all(): Envelope[] {
    return [...this.#stored(), ...this.#board.list(this.#agent.now())];
  }

  #stored(): Envelope[] {
    const { view, changes } = this.#agent;
    const records = [...view.groups.values()].map(({ record }) => record);
    return [
      // The command that has the lock announces itself.
      ...this.running().filter(({ id }) => id !== LOCK_ID),
      ...records.flatMap(({ group, results }) => results.map((one) => ofResult(group, one))),
      ...changes.document.ended.map(({ request, error }) => ended(ofRequest(request), error)),
    ];
  }

  #progress({ id, kind, group }: Envelope, status: StatusDocument): Partial<Envelope> | undefined {
    if (this.#board.has(id)) return undefined;
    if (kind === 'adoption') return { detail: status.adoption?.next ?? '' };
    if (kind === 'change') {
      const { step, detail } = this.#agent.changes.progress(id)!;
      return { step, detail };
    }
    const own = status.groups.find(({ name }) => name === group);
    return own && progressIn(own, id);
  }

  /** The documents keep no result of a hand-over or an adoption, but show what it has left. */
  #conclude(operation: Envelope): Envelope | undefined {
    const { view, now } = this.#agent;
    if (operation.kind !== 'adoption' && operation.kind !== 'site-switchover') return undefined;
    const site = view.site?.document;
    const message = site?.note ?? 'the hand-over was given up';
    const ok = operation.kind === 'adoption' || site?.role === 'standby';
    const result = ended(operation, ok ? null : { code: 'operation-failed', message });
    this.#board.put(result, now());
    return result;
  }

  #tellBeginning(operation: Envelope): void {
    const message = sentenceOf(operation, 'begins');
    this.#tell(operation, { level: 'info', kind: 'operation-begun', message });
  }

  #tellEnd(operation: Envelope | undefined): void {
    // The decider has events of its own for the results in a group's record.
    if (!operation || (operation.group !== null && !this.#board.has(operation.id))) return;
    const { error } = operation;
    const said = sentenceOf(operation, error ? 'has failed' : 'is done');
    const message = error ? `${said}: ${error.message}` : said;
    this.#tell(operation, {
      level: 'info',
      kind: error ? 'operation-failed' : 'operation-done',
      message,
    });
  }

  #tell({ id, group, by }: Envelope, event: EventDraft): void {
    if (this.#agent.isDecider && this.#isCurrent())
      this.#agent.tell({ ...event, group, operation: id, by, saysWho: true });
  }
}
