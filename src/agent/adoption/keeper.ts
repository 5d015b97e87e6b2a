/**
 * Runs in the leading agent while the cluster adopts a foreign server: watches that source, keeps
 * the cluster's slot there, and after the promotion replaces the source's account by pgorbit's own.
 * Without an adoption it has no timer.
 */
import { changeDocument } from '../../consensus/change.ts';
import { SECRETS_KEY } from '../../consensus/store.ts';
import {
  phaseOf,
  runs,
  sourceView,
  statusOfAdoption,
  troubleOf,
} from '../../decide/adoption/view.ts';
import { GAP_MS, withSight, type Sight, type Watch } from '../../decide/adoption/watch.ts';
import type { SiteView } from '../../decide/group/site-view.ts';
import { accountsAreSet } from '../../engine/accounts.ts';
import { askSource, stateAfter } from '../../engine/foreign/look.ts';
import { foreignTarget } from '../../engine/foreign/server.ts';
import { remoteTlsOf } from '../../engine/server-tls.ts';
import { inSession, SqlSession } from '../../engine/sql.ts';
import { dropSlot, makeSlot } from '../../members/postgres/slots.ts';
import type { Adoption, AdoptionStatus } from '../../model/adoption.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { toReport } from '../../system/errors.ts';
import { Bell, type Lifecycle } from '../../system/lifecycle.ts';
import { same } from '../../system/same.ts';
import { SerialQueue } from '../../system/serial-queue.ts';
import type { KeeperOptions } from '../site/options.ts';
import { notAdopting } from '../../common/api/refusals.ts';

/** How often the source is asked while it answers, and otherwise. */
const ANSWERS_MS = 1_000;
const AWAY_MS = 250;
const CONNECT_MS = 4_000;

export class AdoptionKeeper {
  readonly #options: KeeperOptions;
  readonly #bell = new Bell();
  #watch: { of: string; at: number; watch: Watch } | null = null;
  /** The look in progress. Looks are made in turn, so that their order is known. */
  readonly #looks = new SerialQueue();

  constructor(options: KeeperOptions) {
    this.#options = options;
  }

  start(life: Lifecycle): void {
    life.run('watching the source', async (signal) => {
      const { store, log } = this.#options;
      while (!signal.aborted) {
        const isDue = this.adoption !== undefined && store.leadership().self;
        if (isDue)
          await this.#round().catch((error: unknown) =>
            log.warn({ err: error }, 'the adoption could not be continued'),
          );
        const ms = this.watch?.sight.answer === undefined ? AWAY_MS : ANSWERS_MS;
        await this.#bell.wait(isDue ? ms : Infinity, signal);
      }
    });
  }

  /** To be called when the documents or the leadership have changed. */
  wake(): void {
    if (this.adoption !== undefined) this.#bell.ring();
  }

  get adoption(): Adoption | undefined {
    return this.#options.view.secrets?.adoption;
  }

  /** The record of the only group. */
  get record(): GroupRecord | undefined {
    return [...this.#options.view.groups.values()][0]?.record;
  }

  get watch(): Watch | null {
    const known = this.#watch;
    return known !== null && known.of === this.adoption?.origin.where ? known.watch : null;
  }

  view(): SiteView | null {
    const { adoption } = this;
    if (adoption === undefined) return null;
    // Another agent may have led meanwhile.
    const isRecent = this.#options.now() - (this.#watch?.at ?? -Infinity) <= GAP_MS;
    return sourceView(adoption, this.record, isRecent ? this.watch : null);
  }

  status(): AdoptionStatus | undefined {
    const { adoption, record } = this;
    const leader = record && this.#options.seen(record.group)[record.primary ?? '']?.report;
    return adoption && statusOfAdoption(adoption, record, this.watch, leader?.received ?? null);
  }

  /** Asks the source now. */
  look(): Promise<Watch> {
    return this.#looks.run(() => this.#look());
  }

  /** Changes the secrets, unless the adoption has ended. Throws what `edit` throws. */
  async change(
    edit: (adoption: Adoption, secrets: SecretsDocument) => SecretsDocument,
  ): Promise<void> {
    await changeDocument<SecretsDocument>(this.#options.store, SECRETS_KEY, (secrets) => {
      if (secrets?.adoption === undefined) throw notAdopting(this.#options.config.cluster);
      return edit(secrets.adoption, secrets);
    });
    this.#options.onNews();
  }

  /** Runs `work` with a session on a member. */
  async onMember<T>(member: MemberRecord, work: (sql: SqlSession) => Promise<T>): Promise<T> {
    const { view, ca } = this.#options;
    const [group] = Object.values(view.cluster?.document.spec.groups ?? {});
    const sql = new SqlSession({
      host: member.address,
      port: member.port,
      ...view.secrets!.agent,
      database: view.secrets!.adoption?.server.database ?? 'postgres',
      remoteTls: remoteTlsOf(group, ca()),
    });
    return inSession(sql, work);
  }

  async #round(): Promise<void> {
    const { view, tell } = this.#options;
    const { adoption, record } = this;
    if (adoption === undefined || view.cluster?.document.stopped !== false) return;
    if (record !== undefined && record.standbySite !== true) return this.#end(adoption, record);
    if (adoption.phase === 'abandoned') return;
    const { sight } = await this.look();
    if (adoption.phase !== 'promoting' || !runs(sight) || this.record?.standbySite !== true) return;
    await this.change((now, secrets) => ({
      ...secrets,
      adoption: { ...now, phase: 'following', end: null },
    }));
    tell({
      level: 'warning',
      kind: 'source-changed',
      message: `${adoption.origin.where} has started again before the promotion began; the cluster follows it again`,
    });
  }

  async #look(): Promise<Watch> {
    const { config, now, tell, onNews } = this.#options;
    const { adoption } = this;
    if (adoption === undefined) throw notAdopting(config.cluster);
    const { where } = adoption.origin;
    const sight = await this.#ask(adoption);
    const before = this.watch;
    const wasRecent = now() - (this.#watch?.at ?? -Infinity) <= GAP_MS;
    const watch = withSight(before, sight, now());
    this.#watch = { of: where, at: now(), watch };
    const changed = sight.state !== (before?.sight.state ?? 'primary');
    if (changed && sight.state !== 'busy')
      tell({
        level: sight.state === 'primary' ? 'info' : 'warning',
        kind: 'source-changed',
        message: troubleOf(where, sight)?.[0] ?? `${where} answers again`,
      });
    if (sight.answer?.waitsForUs === true && before?.last?.waitsForUs !== true)
      tell({
        level: 'warning',
        kind: 'source-waits',
        message: `synchronous_standby_names on ${where} matches this cluster, so commits there may wait for it; list the intended standbys by name`,
      });
    if (
      before === null ||
      !wasRecent ||
      changed ||
      !same(watch.last?.timelines, before.last?.timelines)
    )
      onNews();
    return watch;
  }

  /** A session that stayed open would hold up a smart shutdown, so each look has its own. */
  async #ask({ server, origin }: Adoption): Promise<Sight> {
    const sql = new SqlSession({ ...foreignTarget(server), connectTimeoutMs: CONNECT_MS });
    try {
      const found = await askSource(sql, origin);
      if (found === null) return { state: 'unusable', why: 'it is another database system now' };
      const { answer, slot } = found;
      const why = slot === 'kept' ? null : await this.#renewSlot(sql, origin.slot, slot);
      if (why !== null) return { state: 'unusable', answer, why };
      return { state: answer.isStandby ? 'standby' : 'primary', answer };
    } catch (error) {
      return { state: stateAfter(error), why: toReport(error).message || String(error) };
    } finally {
      await sql.close();
    }
  }

  /** @returns why the slot can't be created */
  async #renewSlot(sql: SqlSession, slot: string, found: 'lost' | null): Promise<string | null> {
    const { adoption, record } = this;
    if (adoption === undefined || phaseOf(adoption, record) === 'abandoned') return null;
    try {
      if (found === 'lost') await dropSlot(sql, slot);
      await makeSlot(sql, slot);
    } catch (error) {
      if (stateAfter(error) !== 'unusable') throw error;
      return `the slot ${slot} cannot be created (${toReport(error).message})`;
    }
    if (record !== undefined)
      this.#options.tell({
        level: 'warning',
        kind: 'source-slot',
        message: `created the slot ${slot} on ${adoption.origin.where}, where it ${found === 'lost' ? 'had lost its WAL' : 'was missing'}; if the WAL that the cluster needs is gone, the data are copied again`,
      });
    return null;
  }

  /** A running member must have replayed the new roles before its agent logs in with them. */
  async #end({ own, origin }: Adoption, record: GroupRecord): Promise<void> {
    if (record.primary === null || record.promotion !== null) return;
    for (const member of Object.values(record.members)) {
      const { role, joined, goal } = member;
      if (role === 'logger' || !joined || goal.kind === 'stop' || goal.kind === 'remove') continue;
      if (!(await this.onMember(member, (sql) => accountsAreSet(sql, own)).catch(() => false)))
        return;
    }
    await this.change((adoption) => adoption.own);
    this.#options.tell({
      level: 'info',
      kind: 'adopted',
      message: `this cluster has taken the place of ${origin.where}, and has forgotten its account`,
    });
  }
}
