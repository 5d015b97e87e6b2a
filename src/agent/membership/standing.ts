/**
 * Keeps an agent connected to its cluster: renews its certificate, follows the list of agents, and
 * announces its own address. It also updates agent.json, so that the agent finds the others after a
 * restart.
 */
import { X509Certificate } from 'node:crypto';
import { agentConfigFile, agentOf } from '../../common/process/config.ts';
import type { AgentAddress, CertificateRequest } from '../../model/agents.ts';
import { Credentials } from '../../common/identity/credentials.ts';
import { isDue } from '../../common/identity/validity.ts';
import { SerialQueue } from '../../system/serial-queue.ts';
import { Directory } from './directory.ts';
import type { ClusterView } from '../documents.ts';
import type { Enrolment } from './enrolment.ts';
import { trusted } from '../../common/identity/authority-document.ts';
import { fingerprintOf, isControlHost, type Identity, issuerOf } from '../../common/identity/ca.ts';
import { listed } from '../../common/identity/revoked.ts';
import type { Seal } from '../../common/identity/seal.ts';
import type { ClientOptions } from '../../common/rpc/client.ts';
import { leaderless } from '../../common/rpc/silence.ts';
import { PgorbitError } from '../../system/errors.ts';
import { writeDurably } from '../../system/durable.ts';
import { Bell, type Lifecycle } from '../../system/lifecycle.ts';
import type { Log } from '../../system/log.ts';
import type { StateStore } from '../../consensus/store.ts';
import type { AgentConfig } from '../../contract/home.ts';

const ANNOUNCE_EVERY_MS = 1_000;
const LOOK_AT_CERTIFICATE_MS = 3_600_000;
const RELOAD_EVERY_MS = 2_000;

export interface StandingOptions extends Required<ClientOptions> {
  /** The agent's folder. */
  dir: string;
  config: AgentConfig;
  identity: Identity;
  seal: Seal;
  store: Pick<StateStore, 'leadership'>;
  log: Log;
  /** Called when the list of agents, or this agent's identity, has changed. */
  onAgents: (agents: AgentAddress[]) => void;
  onIdentity: (identity: Identity) => void;
}

export class Standing {
  readonly directory: Directory;
  readonly credentials: Credentials;
  readonly #options: StandingOptions;
  readonly #self: AgentAddress;
  #view: ClusterView | null = null;
  #enrolment: Enrolment | null = null;
  /** Rings when the cluster's documents change. */
  readonly #news = new Bell();
  /** Writes of agent.json are serialized, so that the newest content is written last. */
  readonly #writes = new SerialQueue();

  constructor(options: StandingOptions) {
    this.#options = options;
    this.#self = agentOf(options.config, options.config.host);
    this.directory = new Directory(
      options.config.agents,
      options.identity,
      options.onAgents,
      options,
    );
    this.credentials = new Credentials(options.dir, options.identity, (identity) => {
      this.directory.setIdentity(identity);
      options.onIdentity(identity);
    });
  }

  start(life: Lifecycle, view: ClusterView, enrolment: Enrolment): void {
    this.#view = view;
    this.#enrolment = enrolment;
    life.every(
      ANNOUNCE_EVERY_MS,
      'announcing the address of this agent',
      () => this.#announce(life.signal),
      this.#news,
    );
    life.every(LOOK_AT_CERTIFICATE_MS, 'looking at the certificate', async () => {
      if (isDue(this.credentials.identity.cert, Date.now())) await this.renew();
    });
    life.every(RELOAD_EVERY_MS, 'reading the certificate', () =>
      this.credentials.reloadIfInvalid(),
    );
    this.changed(life);
  }

  /** Called when the cluster's documents have changed. */
  changed(life: Lifecycle): void {
    const view = this.#view;
    if (view === null) return;
    this.#news.ring();
    const before = this.directory.list();
    // The former address of a replaced host is of no use until its new machine has joined.
    const hosts =
      view.cluster &&
      Object.keys(view.cluster.document.spec.hosts).filter(
        (host) => !view.departed?.machines.some((machine) => machine.host === host),
      );
    this.directory.update(view.agents, hosts, this.#self);
    const agents = this.directory.list();
    if (agents !== before) {
      const text = `${JSON.stringify({ ...this.#options.config, agents }, null, 2)}\n`;
      const written = this.#writes.run(() =>
        writeDurably(agentConfigFile(this.#options.dir), text),
      );
      life.run('writing agent.json', () => written);
    }
    const ca = view.authority === null ? null : trusted(view.authority);
    const { identity } = this.credentials;
    // A host that has just joined replays the state, which may begin with a former authority.
    if (ca !== null && ca !== identity.ca && issuerOf({ ...identity, ca }) !== undefined)
      life.run('trusting the authorities', () => this.credentials.trust(ca));
  }

  /** Gets a new key and certificate, which are used from the next connection on. */
  async renew(): Promise<{ validTo: string; issuer: string }> {
    await this.credentials.renew(this.#self.host, (request) => this.certify(request));
    const certificate = new X509Certificate(this.credentials.identity.cert);
    const issuer = issuerOf(this.credentials.identity);
    this.#options.log.info({ validTo: certificate.validTo }, 'this agent has a new certificate');
    return {
      validTo: new Date(certificate.validTo).toISOString(),
      issuer: issuer === undefined ? '' : fingerprintOf(issuer),
    };
  }

  /** Asks the leading agent to issue a certificate. */
  async certify(request: CertificateRequest): Promise<{ ca: string; cert: string }> {
    const { self, leader } = this.#options.store.leadership();
    if (self && this.#enrolment !== null) return this.#enrolment.certify(request, this.#self.host);
    if (leader === null) throw leaderless();
    return this.directory.clientOf(leader).call('POST /v1/certificate', { request });
  }

  /**
   * Announces this agent's address, certificate and key to the leading agent, until the document at
   * AGENTS_KEY contains them. If the leading agent is not known, or this agent has no address for
   * it, all other agents are tried. If this host was chosen as a control host, it also gets a
   * certificate that says so.
   * @returns false if there is nothing to announce
   */
  async #announce(signal: AbortSignal): Promise<boolean> {
    const { host, address, port } = this.#self;
    const known = this.#view?.agents?.[host];
    const { cert } = this.credentials.identity;
    const fingerprint = fingerprintOf(cert);
    const seal = this.#options.seal.publicKey;
    const listens = known?.address === address && known.port === port && known.seal === seal;
    if (listens && Object.hasOwn(known.certificates ?? {}, fingerprint)) {
      if (known.control !== true || isControlHost(cert)) return false;
      await this.renew();
      return true;
    }
    const { self, leader } = this.#options.store.leadership();
    if (self) {
      const certificate = { fingerprint, expires: listed(cert)[fingerprint]! };
      await this.#enrolment?.announce(host, { address, port, seal }, certificate);
      return true;
    }
    const others = this.directory
      .list()
      .map((agent) => agent.host)
      .filter((other) => other !== host);
    for (const other of leader !== null && others.includes(leader) ? [leader] : others) {
      try {
        await this.directory
          .clientOf(other)
          .call('POST /v1/announce', { address, port, seal }, { signal });
        return true;
      } catch (error) {
        if (signal.aborted) return true;
        // The other agent does not lead, or can't be reached: try the next one. All are tried again
        // in a second.
        if (!(error instanceof PgorbitError)) throw error;
      }
    }
    return true;
  }
}
