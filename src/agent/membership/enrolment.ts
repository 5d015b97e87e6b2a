/**
 * Admits hosts and administrators to the cluster: tokens for joining, certificates, and the
 * addresses of the agents. Every call here is made on the leading agent, and its result is in the
 * state store before the call returns.
 */
import { randomBytes } from 'node:crypto';
import { agentOf } from '../../common/process/config.ts';
import { addressesIn } from './directory.ts';
import { beginDeparture, forgetHost, type EnrolmentOptions } from './removal.ts';
import {
  nextRotationStep,
  rotate,
  sealedFor,
  signer,
  trusted,
} from '../../common/identity/authority-document.ts';
import {
  ADMIN,
  certifyAdmin,
  certifyHost,
  certifyServer,
  certifySite,
  createAuthority,
  hostOfServers,
  isSite,
  siteNamed,
  fingerprintOf,
  issuerOf,
  type Authority,
  type Identity,
} from '../../common/identity/ca.ts';
import { isValidAt } from '../../common/identity/validity.ts';
import { checkRequest } from '../../common/identity/request.ts';
import { seal } from '../../common/identity/seal.ts';
import { listed, withCertificates, type CertificateList } from '../../common/identity/revoked.ts';
import type { AgentAddress, CertificateRequest, Departure } from '../../model/agents.ts';
import { drawSecret, encodeToken, hashSecret, type Token } from '../../common/identity/token.ts';
import { tokenKey, useToken, withToken } from '../../common/identity/tokens.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { HostSpec } from '../../model/spec.ts';
import { changeDocument, readDocument } from '../../consensus/change.ts';
import { AGENTS_KEY, AUTHORITY_KEY, TOKENS_KEY } from '../../consensus/store.ts';
import { lacksKey } from '../compat.ts';
import type { PresentedCertificate } from '../rpc/server.ts';
import type { Calls } from '../../common/api/calls.ts';
import {
  UNSEALED,
  type AuthorityDocument,
  type AgentEntry,
  type AgentsDocument,
  type TokensDocument,
} from '../../contract/documents.ts';
import { loginIn } from '../../model/asker.ts';
import { hostPort } from '../../system/host-port.ts';

/** A token names up to this many agents, so that it can be used while some of them are down. */
const AGENTS_IN_TOKEN = 5;

export class Enrolment {
  readonly #options: EnrolmentOptions;
  readonly #now: () => number;

  constructor(options: EnrolmentOptions) {
    this.#options = options;
    this.#now = options.now ?? Date.now;
  }

  /** Creates a token. An earlier token for the same host becomes invalid. */
  async token(
    { kind, host, ttlMs, name }: Calls['POST /v1/token']['request'],
    by?: string,
  ): Promise<Calls['POST /v1/token']['answer']> {
    const { config, store, view } = this.#options;
    const voters = this.#options.voters();
    // The token lists only voting hosts, because the others do not forward calls to the leader.
    const agents = this.#agents()
      .filter((agent) => voters.includes(agent.host))
      .map(({ address, port }) => ({ address, port }));
    const at: HostSpec | null = kind === 'join' ? this.#hostOf(host ?? '') : null;
    if (at !== null && view.agents !== null && Object.hasOwn(view.agents, at.name)) {
      throw new PgorbitError('usage', `host ${at.name} has joined already`, {
        hint: `if its machine is lost, \`pgorbit host replace ${at.name}\` prints a token for a new one`,
      });
    }
    const token: Token = {
      kind,
      cluster: config.cluster,
      name: at?.name ?? name ?? randomBytes(4).toString('hex'),
      address: at?.address ?? '',
      port: at?.port ?? null,
      agents: agents.slice(0, AGENTS_IN_TOKEN),
      ca: fingerprintOf((await this.#authority()).cert),
      secret: drawSecret(),
    };
    const expires = this.#now() + ttlMs;
    await changeDocument<TokensDocument>(store, TOKENS_KEY, (tokens) =>
      withToken(
        tokens,
        tokenKey(kind, token.name),
        { hash: hashSecret(token.secret), expires, used: null },
        this.#now(),
      ),
    );
    const message = `a token was created for ${kind === 'join' ? 'host' : 'the login'} ${token.name}`;
    this.#options.tell({ level: 'info', kind: 'token-created', message, by });
    return { token: encodeToken(token), expires: new Date(expires).toISOString() };
  }

  /** Admits a host: uses up its token, issues its certificate, and publishes its address. */
  async join({
    name,
    secret,
    port,
    request,
  }: Calls['POST /v1/join']['request']): Promise<Calls['POST /v1/join']['answer']> {
    const { tell } = this.#options;
    // Check the token first: a caller without a valid token must learn nothing about the hosts.
    const authority = await this.#use('join', { name, secret, request });
    const host = this.#hostOf(name);
    const cert = await certifyHost(
      this.#signer(authority),
      { host: name, address: host.address, control: false },
      request.publicKey,
    );
    await this.#changeAgent(name, (before) =>
      this.#holding({ ...before, address: host.address, port }, listed(cert)),
    );
    tell({
      level: 'info',
      kind: 'host-joined',
      message: `host ${name} (${hostPort(host.address, port)}) joined the cluster`,
    });
    const { clusterId, founders } = this.#options.config;
    return {
      clusterId,
      // A founder that lost its disk must not found the cluster again.
      founders: founders.filter((founder) => founder !== name),
      ca: trusted(authority),
      cert,
      agents: [
        ...this.#agents().filter((agent) => agent.host !== name),
        { host: name, address: host.address, port },
      ],
    };
  }

  /** Admits an administrator from another machine: uses up the token, and issues a certificate. */
  async login(
    asked: Calls['POST /v1/login']['request'],
  ): Promise<Calls['POST /v1/login']['answer']> {
    const authority = await this.#use('login', asked);
    this.#options.tell({
      level: 'info',
      kind: 'admin-joined',
      message: `the token of the login ${asked.name} was used: another machine can now manage the cluster`,
    });
    const { clusterId, founders } = this.#options.config;
    return {
      clusterId,
      founders,
      ca: trusted(authority),
      cert: await certifyAdmin(this.#signer(authority), asked.request.publicKey, asked.name),
      agents: this.#agents(),
    };
  }

  /**
   * Issues a certificate to a caller that has one already. A host gets certificates for itself
   * and its servers, an administrator for itself and for all hosts.
   * @param caller is the name in the certificate that the caller has presented
   * @throws `permission` if the caller is not allowed to get a certificate for the requested name
   */
  async certify(
    request: CertificateRequest,
    caller: string,
    by?: string,
  ): Promise<{ ca: string; cert: string }> {
    checkRequest(request);
    const { name, publicKey } = request;
    const serversOf = hostOfServers(name);
    if (caller !== ADMIN && caller !== (serversOf ?? name))
      throw new PgorbitError(
        'permission',
        `${caller} is not allowed to get a certificate for ${name}`,
        {
          hint: 'a host gets certificates for itself and its servers only',
        },
      );
    const authority = await this.#authority();
    const ca = trusted(authority);
    // A login keeps its name. With a host's certificate it could name others, which leaves a trace.
    const login = loginIn(by);
    if (name === ADMIN)
      return { ca, cert: await certifyAdmin(this.#signer(authority), publicKey, login) };
    if (login !== undefined) {
      const message = `a certificate of ${this.#hostOf(serversOf ?? name).name} was issued`;
      this.#options.tell({ level: 'info', kind: 'certificate-issued', message, by });
    }
    if (serversOf !== null) {
      const { address } = this.#hostOf(serversOf);
      return {
        ca,
        cert: await certifyServer(this.#signer(authority), { host: serversOf, address }, publicKey),
      };
    }
    const { address } = this.#hostOf(name);
    const { view, voters } = this.#options;
    const control = voters().includes(name) || view.agents?.[name]?.control === true;
    const cert = await certifyHost(
      this.#signer(authority),
      { host: name, address, control },
      publicKey,
    );
    // Record the certificate before it is handed out, so that it can be revoked when the host is
    // removed. For a host without an entry, this happens when its agent announces its address.
    await this.#changeAgent(name, (before) => before && this.#holding(before, listed(cert)));
    return { ca, cert };
  }

  /**
   * Issues a certificate for the agents of another site.
   * @throws `usage` if the name is not that of a site
   */
  async certifySite(request: CertificateRequest): Promise<{ ca: string; cert: string }> {
    checkRequest(request);
    if (!isSite(request.name))
      throw new PgorbitError('usage', `${request.name} is not the name of a site`);
    const authority = await this.#authority();
    return {
      ca: trusted(authority),
      cert: await certifySite(this.#signer(authority), siteNamed(request.name), request.publicKey),
    };
  }

  /**
   * Records the address on which an agent listens, and the public key for encrypting its secrets.
   * @param certificate is the one that the agent has presented
   * @returns false if the manifest in force does not name the host yet: the agent then has to try
   * again
   */
  async announce(
    host: string,
    { address, port, seal: key }: Calls['POST /v1/announce']['request'],
    certificate: PresentedCertificate | null,
  ): Promise<boolean> {
    const { view } = this.#options;
    if (view.cluster === null || !Object.hasOwn(view.cluster.document.spec.hosts, host))
      return false;
    const shown = certificate === null ? {} : { [certificate.fingerprint]: certificate.expires };
    await this.#changeAgent(host, (before) => {
      const same =
        before?.address === address &&
        before.port === port &&
        (key === undefined || before.seal === key) &&
        Object.keys(shown).every((one) => Object.hasOwn(before.certificates ?? {}, one));
      return same
        ? before
        : this.#holding(
            { ...before, address, port, ...(key === undefined ? {} : { seal: key }) },
            shown,
          );
    });
    return true;
  }

  /** Chooses a host as a control host: it gets the authority's key, and then a vote. */
  async choose(host: string): Promise<void> {
    await this.#changeAgent(host, (entry) =>
      entry === undefined || entry.control === true ? entry : { ...entry, control: true },
    );
  }

  /**
   * Makes the authority's key readable for all control hosts that have announced themselves, and
   * for nobody else. Does nothing if that is already the case.
   */
  async shareAuthority(): Promise<void> {
    const { store, view, voters, seal: own } = this.#options;
    for (const host of voters())
      if (view.agents?.[host] !== undefined && view.agents[host].control !== true)
        await this.choose(host);
    const { authority } = view;
    // This host can't share a key that it can't decrypt, for example after it has lost its disk.
    if (authority === null || !own.canRead(authority.key)) return;
    const waits = voters().some((host) => lacksKey(view.agents?.[host]));
    if (waits && Object.hasOwn(authority.key, UNSEALED)) return;
    if (sealedFor(authority, own, this.#readers()) === authority) return;
    await changeDocument<AuthorityDocument>(
      store,
      AUTHORITY_KEY,
      (before) => before && sealedFor(before, own, this.#readers()),
    );
  }

  /**
   * Shares the authority's key from this host if the leading agent can't decrypt it. In a new
   * cluster, an agent may be elected before the previous leader has shared the key.
   */
  async shareWithLeader(leader: string | null): Promise<void> {
    const { agents, authority } = this.#options.view;
    const key = leader === null ? undefined : agents?.[leader]?.seal;
    if (key === undefined || authority === null || Object.hasOwn(authority.key, key)) return;
    if (Object.hasOwn(authority.key, this.#options.seal.publicKey)) await this.shareAuthority();
  }

  /** The public keys of the control hosts. */
  #readers(): string[] {
    const { view, seal: own } = this.#options;
    const keys = Object.values(view.agents ?? {}).flatMap((agent) =>
      agent.control === true && agent.seal !== undefined ? [agent.seal] : [],
    );
    return [...new Set([own.publicKey, ...keys])];
  }

  #signer(document: AuthorityDocument): Authority {
    return { ...signer(document, this.#options.seal), now: this.#latestTime() };
  }

  /** The latest clock of the control hosts. A slow one would issue certificates that have expired. */
  #latestTime(): number {
    const { voters, clockAheadMs } = this.#options;
    return this.#now() + Math.max(0, ...voters().map((host) => clockAheadMs?.(host) ?? 0));
  }

  #holding(entry: AgentEntry, more: CertificateList): AgentEntry {
    return { ...entry, certificates: withCertificates(entry.certificates, more, this.#now()) };
  }

  /** @param edit returns the same entry if nothing is to be changed */
  async #changeAgent(
    host: string,
    edit: (entry: AgentEntry | undefined) => AgentEntry | undefined,
  ): Promise<void> {
    await changeDocument<AgentsDocument>(this.#options.store, AGENTS_KEY, (agents) => {
      const before = agents !== null && Object.hasOwn(agents, host) ? agents[host] : undefined;
      const after = edit(before);
      return after === before || after === undefined ? agents : { ...agents, [host]: after };
    });
  }

  /** Records how the machine of a host leaves the cluster. */
  depart(departure: AgentAddress & Departure): Promise<void> {
    return beginDeparture(this.#options, departure);
  }

  /**
   * Removes a host that has left the cluster: revokes its certificates, replaces the passwords that
   * it knew, and deletes its token.
   */
  forget(host: string): Promise<void> {
    return forgetHost(this.#options, host);
  }

  /**
   * Stores the certificate authority that the first `up` created, unless the cluster has one. If
   * the cluster has this authority but this host can't decrypt its key, the key is encrypted again.
   */
  async keepAuthority({ cert, key }: { cert: string; key: string }): Promise<void> {
    const { store, seal: own } = this.#options;
    await changeDocument<AuthorityDocument>(store, AUTHORITY_KEY, (before) => {
      if (before !== null && (before.cert !== cert || own.canRead(before.key))) return before;
      const sealed = seal(key, this.#readers());
      return { next: null, previous: null, ...before, cert, key: sealed };
    });
  }

  /**
   * Replaces the authority's certificate if it is not valid, and `rotate certificates --offline` has
   * given this host one for the same key.
   */
  async adoptAuthority(own: Identity): Promise<void> {
    const { store, view } = this.#options;
    const invalid = view.authority?.cert;
    if (invalid === undefined || isValidAt(invalid, this.#now())) return;
    const cert = issuerOf({ ca: own.ca, cert: invalid });
    if (cert === undefined || !isValidAt(cert, this.#now())) return;
    await changeDocument<AuthorityDocument>(store, AUTHORITY_KEY, (before) =>
      before?.cert === invalid ? { ...before, cert } : before,
    );
  }

  /**
   * Carries out one step of replacing the certificate authority, if `step` is the next one.
   * Otherwise nothing changes, so that the call can be repeated.
   */
  async rotateAuthority(
    step: Calls['POST /v1/rotate']['request']['step'],
  ): Promise<Calls['POST /v1/rotate']['answer']> {
    const { cert, key } =
      step === 'introduce'
        ? await createAuthority(this.#options.config.clusterId, {
            cert: (await this.#authority()).cert,
            now: this.#latestTime(),
          })
        : { cert: '', key: '' };
    const fresh = { cert, key: seal(key, this.#readers()) };
    const after = await changeDocument<AuthorityDocument>(
      this.#options.store,
      AUTHORITY_KEY,
      (before) =>
        before === null || nextRotationStep(before) !== step ? before : rotate(before, step, fresh),
    );
    if (after === null) throw noAuthority();
    return { next: nextRotationStep(after), ca: trusted(after) };
  }

  async #use(
    kind: Token['kind'],
    { name, secret, request }: Calls['POST /v1/login']['request'],
  ): Promise<AuthorityDocument> {
    checkRequest(request);
    if (request.name !== (kind === 'join' ? name : ADMIN))
      throw new PgorbitError('usage', `the certificate request is for ${request.name}`);
    const authority = await this.#authority();
    await changeDocument<TokensDocument>(this.#options.store, TOKENS_KEY, (tokens) =>
      useToken(tokens, { kind, name, secret, publicKey: request.publicKey }, this.#now()),
    );
    return authority;
  }

  async #authority(): Promise<AuthorityDocument> {
    const found = await readDocument<AuthorityDocument>(this.#options.store, AUTHORITY_KEY);
    if (found === null) throw noAuthority();
    return found;
  }

  #agents(): Calls['POST /v1/join']['answer']['agents'] {
    const { view, config } = this.#options;
    const known = addressesIn(view.agents);
    // The document of a new cluster does not name any agent yet: add this one.
    return known.some(({ host }) => host === config.host)
      ? known
      : [agentOf(config, config.host), ...known];
  }

  #hostOf(name: string): HostSpec {
    const hosts = this.#options.view.cluster?.document.spec.hosts ?? {};
    const host = Object.hasOwn(hosts, name) ? hosts[name] : undefined;
    if (host !== undefined) return host;
    throw new PgorbitError('no-such-host', `the manifest has no host ${JSON.stringify(name)}`, {
      hint: `its hosts are: ${Object.keys(hosts).join(', ')}; \`pgorbit host add\` adds one`,
    });
  }
}

const noAuthority = (): PgorbitError =>
  new PgorbitError('state-corrupt', "the cluster's certificate authority is not in its state", {
    hint: 'run `pgorbit up` where the cluster was made',
  });
