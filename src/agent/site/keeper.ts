/**
 * Runs in the leading agent and keeps this cluster's site document up to date: polls the other
 * site, decides what follows from the answers, and writes the decisions by compare-and-set. Apart
 * from this module, only the calls about sites (api/calls/sites.ts) change the document.
 */
import { AdoptionKeeper } from '../adoption/keeper.ts';
import { isDue, refuseInvalid } from '../../common/identity/validity.ts';
import { certificatesIn } from '../../common/identity/ca.ts';
import { makeKey, makeRequest } from '../../common/identity/request.ts';
import { isVerified, serverRoots } from '../../engine/server-tls.ts';
import { SiteCutter } from './cut-off.ts';
import { PeerLine } from './peer-line.ts';
import { isSilence } from '../../common/rpc/silence.ts';
import type { SiteView } from '../../decide/group/site-view.ts';
import { Bell, type Lifecycle } from '../../system/lifecycle.ts';
import { groupAnswer } from '../../decide/site/answer.ts';
import type { SiteAnswer, SiteDocument } from '../../model/site.ts';
import { decideSite, type GroupFacts, type Timers } from '../../decide/site/decide.ts';
import { addressesOf, siteFollowerName } from '../../decide/site/document.ts';
import { factsOf, lossOf } from '../../decide/site/facts.ts';
import type { Ask } from '../../decide/site/request.ts';
import { isFresh, siteView, type Heard } from '../../decide/site/view.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { SITE_KEY } from '../../consensus/store.ts';
import type { KeeperOptions } from './options.ts';
import { runningOf } from '../operations/running.ts';

/**
 * How often to poll the other site: normally, and while one of the sites hands over to the other.
 */
const POLL_MS = 500;
const BUSY_POLL_MS = 100;
const DECIDE_MS = 500;

export class SiteKeeper {
  readonly line = new PeerLine();
  /** A foreign server that the cluster adopts takes the place of the other site. */
  readonly source: AdoptionKeeper;
  readonly cutter: SiteCutter;
  readonly #options: KeeperOptions;
  readonly #bell = new Bell();
  readonly #decideBell = new Bell();
  #heard: Heard | null = null;
  #timers: Timers = {};
  /**
   * Whether the last event said that the other site does not answer; null before the first event.
   */
  #silent: boolean | null = null;
  /** The last error that the other site answered with. The same error is logged only once. */
  #refused = '';

  constructor(options: KeeperOptions) {
    this.#options = options;
    this.source = new AdoptionKeeper(options);
    this.cutter = new SiteCutter(options);
  }

  start(life: Lifecycle): void {
    const { store, view } = this.#options;
    this.source.start(life);
    life.run('asking the other site', async (signal) => {
      while (!signal.aborted) {
        const site = view.site?.document;
        if (site !== undefined && store.leadership().self) await this.#poll(site, signal);
        await this.#bell.wait(this.#rest(POLL_MS), signal);
      }
    });
    life.run('deciding about the site', async (signal) => {
      while (!signal.aborted) {
        if (view.site !== null && store.leadership().self) await this.#decide();
        if (view.detachedSite !== null && store.leadership().self) this.cutter.look();
        await this.#decideBell.wait(this.#rest(DECIDE_MS), signal);
      }
    });
  }

  /** Wakes both loops. To be called when the documents or the leadership have changed. */
  look(): void {
    this.#bell.ring();
    this.#decideBell.ring();
    this.source.wake();
  }

  /**
   * How long a loop pauses, in milliseconds. Without another site, and in an agent that does not
   * lead, the loop waits for look().
   */
  #rest(ms: number): number {
    const { store, view } = this.#options;
    if ((view.site ?? view.detachedSite) === null || !store.leadership().self) return Infinity;
    return this.#busy() || (view.site === null && this.cutter.error === undefined)
      ? BUSY_POLL_MS
      : ms;
  }

  /** To be called when the leadership has changed: discards the other site's last answer. */
  forget(): void {
    this.#heard = null;
    this.#timers = {};
    this.#silent = null;
    this.look();
  }

  close(): void {
    this.line.close();
  }

  get site(): SiteDocument | null {
    return this.#options.view.site?.document ?? null;
  }

  /** The latest answer of the other site; null before the first one. */
  get heard(): Heard | null {
    return this.#heard?.answer.clusterId === this.site?.peer.clusterId ? this.#heard : null;
  }

  /** The facts about the sites that the decision about a group needs; null without another site. */
  viewOf(group: string): SiteView | null {
    const { site } = this;
    return site === null
      ? this.source.view()
      : siteView(group, this.#options.config.cluster, site, this.heard, this.#options.now());
  }

  /**
   * Answers `GET /v1/site`. The cluster with the id `from` learns the state of this site only if it
   * is the other site.
   * @throws PgorbitError `state-conflict` while this cluster is being created
   */
  answerTo(from: string): SiteAnswer {
    const { view, config, seen, now } = this.#options;
    if (view.cluster === null)
      throw new PgorbitError('state-conflict', `cluster ${config.cluster} is still being created`);
    const { site } = this;
    const known = site?.peer.clusterId === from;
    return {
      cluster: config.cluster,
      clusterId: config.clusterId,
      ...this.reachedAt(),
      site:
        site === null || !known
          ? null
          : {
              role: site.role,
              epoch: site.epoch,
              handOver: site.handOver,
              declined: site.declined,
            },
      groups: known
        ? Object.fromEntries(
            [...view.groups].map(([name, { record }]) => [
              name,
              groupAnswer(record, seen(name), now()),
            ]),
          )
        : {},
    };
  }

  /**
   * The addresses of this site's agents and hosts, and the authority certificates to verify them.
   */
  reachedAt(): Pick<SiteAnswer, 'agents' | 'addresses' | 'ca' | 'roots'> {
    const { view, agents, ca } = this.#options;
    const verified = Object.values(view.cluster?.document.spec.groups ?? {}).filter((group) =>
      isVerified(group),
    );
    return {
      agents: agents().map(({ host, address, port }) => ({ host, address, port })),
      addresses: addressesOf(view.cluster?.document.spec.hosts ?? {}),
      ca: ca(),
      roots: Object.fromEntries(verified.map((group) => [group.name, serverRoots(group)])),
    };
  }

  /** The facts that decide whether a requested switchover or promotion is possible. */
  ask(own: SiteDocument): Ask {
    const { config, view, now } = this.#options;
    const groups = Object.fromEntries(
      Object.entries(this.#facts()).map(([name, facts]) => {
        const record = view.groups.get(name)?.record;
        const busy =
          record === undefined
            ? 'it is still being created'
            : record.promotion && `${record.promotion.candidate} is being promoted`;
        return [name, { ...facts, busy }];
      }),
    );
    const { heard } = this;
    return {
      own,
      self: { cluster: config.cluster, clusterId: config.clusterId },
      answer: isFresh(heard, now()) ? heard.answer : null,
      groups,
      running: runningOf(view),
    };
  }

  /**
   * Writes the site document for a call in api/calls/sites.ts.
   * @throws PgorbitError `state-conflict` when the document has changed since `revision`
   */
  async write(revision: number, document: SiteDocument | null): Promise<void> {
    const written = await this.#options.store.compareAndSet(SITE_KEY, revision, document);
    if (!written.ok)
      throw new PgorbitError('state-conflict', 'the site has just changed', {
        hint: 'look at `pgorbit status`, and try again',
      });
    this.#options.onNews();
    this.#bell.ring();
  }

  #busy(): boolean {
    return this.site?.handOver != null || this.heard?.answer.site?.handOver != null;
  }

  #facts(): Record<string, GroupFacts> {
    const { view, seen, now } = this.#options;
    const groups = Object.entries(view.cluster?.document.spec.groups ?? {});
    return Object.fromEntries(
      groups.map(([name, spec]) => {
        const record = view.groups.get(name)?.record;
        const primary = seen(name)[record?.primary ?? '']?.report;
        const copied = this.heard?.answer.groups[name]?.slots;
        return [name, { ...factsOf(record, seen(name), now()), ...lossOf(spec, primary, copied) }];
      }),
    );
  }

  async #poll(site: SiteDocument, signal: AbortSignal): Promise<void> {
    const { config, now, log, onNews } = this.#options;
    const at = now();
    try {
      const answer = await this.line.call(
        site.peer,
        'GET /v1/site',
        { from: config.clusterId },
        { signal },
      );
      if (answer.clusterId !== site.peer.clusterId)
        throw new PgorbitError(
          'other-cluster',
          `the agents at the addresses of ${site.peer.cluster} belong to another cluster (id ${answer.clusterId})`,
        );
      const before = this.heard === null ? '' : JSON.stringify(this.heard.answer.groups);
      this.#heard = { answer, at };
      this.#refused = '';
      this.#say(site, false);
      if (JSON.stringify(answer.groups) !== before) onNews();
      await this.#keepPeer(site, answer, signal);
    } catch (error) {
      if (signal.aborted) return;
      log.debug({ err: error }, 'the other site does not answer');
      if (!isFresh(this.heard, now())) this.#say(site, true);
      const refused = isSilence(error) ? '' : toReport(error).message;
      if (refused !== '' && refused !== this.#refused)
        log.warn({ err: error }, 'the other site could not be asked');
      this.#refused = refused;
    }
  }

  #say({ peer }: SiteDocument, silent: boolean): void {
    if (this.#silent === silent) return;
    const first = this.#silent === null;
    this.#silent = silent;
    if (silent)
      this.#options.tell({
        level: 'warning',
        kind: 'site-silent',
        message: `the other site, ${peer.cluster}, does not answer`,
      });
    else if (!first)
      this.#options.tell({
        level: 'info',
        kind: 'site-answers',
        message: `the other site, ${peer.cluster}, answers again`,
      });
  }

  /**
   * Records changes of the other site's addresses and authorities, and renews the certificate with
   * which this site calls the other one.
   */
  async #keepPeer(site: SiteDocument, answer: SiteAnswer, signal: AbortSignal): Promise<void> {
    const { config, view, store, log } = this.#options;
    const { agents, addresses, ca, roots = {} } = answer;
    const others = authoritiesIn(ca) !== authoritiesIn(site.peer.ca);
    const same =
      !others &&
      JSON.stringify([agents, addresses, roots]) ===
        JSON.stringify([site.peer.agents, site.peer.addresses, site.peer.roots ?? {}]);
    const renew = others || isDue(site.peer.cert, Date.now());
    if (same && !renew) return;
    const current = view.site;
    if (current === null || current.document !== site || agents.length === 0) return;
    let { cert, key } = site.peer;
    if (renew) {
      key = makeKey();
      ({ cert } = await this.line.call(
        site.peer,
        'POST /v1/site/certificate',
        { request: makeRequest(siteFollowerName(config.cluster), key) },
        { signal },
      ));
      refuseInvalid({ ca, cert });
    }
    log.info(
      { agents, addresses, renewed: renew },
      'the connection details of the other site have changed',
    );
    await store.compareAndSet(SITE_KEY, current.revision, {
      ...site,
      peer: { ...site.peer, agents, addresses, ca, cert, key, roots },
    });
  }

  async #decide(): Promise<void> {
    const { config, view, store, now, tell, log, onNews } = this.#options;
    const current = view.site;
    if (current === null || view.cluster === null || view.cluster.document.stopped) return;
    const { document, timers, events } = decideSite({
      own: current.document,
      self: config.clusterId,
      answer: this.heard?.answer ?? null,
      groups: this.#facts(),
      now: now(),
      timers: this.#timers,
    });
    this.#timers = timers;
    if (document === current.document) return;
    try {
      const written = await store.compareAndSet(SITE_KEY, current.revision, document);
      if (!written.ok) return;
      for (const event of events) tell(event);
      onNews();
      this.#bell.ring();
    } catch (error) {
      log.warn({ err: error }, 'the change of the site could not be written');
    }
  }
}

/**
 * The certificates of `pem` in a form that can be compared: whitespace between them does not
 * matter.
 */
const authoritiesIn = (pem: string): string =>
  certificatesIn(pem)
    .map((one) => one.trim())
    .join();
