/**
 * The certificate that this host's PostgreSQL servers and loggers present to other machines. It is
 * not the agent's certificate, because the servers run as another operating-system user, who must
 * not be able to act as the agent. It has a folder of its own, and is renewed long before it
 * expires.
 */
import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import type { Log } from '../../system/log.ts';
import { LastResult } from '../../system/same.ts';
import { hasProxy } from '../../engine/routed-rules.ts';
import { hasTlsRule, needsCertificate } from '../../engine/server-tls.ts';
import type { CertificateRequest } from '../../model/agents.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { isDue } from '../../common/identity/validity.ts';
import {
  certificatesIn,
  isLocalhost,
  serverNameOf,
  type Identity,
} from '../../common/identity/ca.ts';
import { readIdentity, writeIdentity, nullIfAbsent } from '../../common/identity/files.ts';
import { makeKey, makeRequest } from '../../common/identity/request.ts';
import { SerialQueue } from '../../system/serial-queue.ts';
import { OLDER_LEADER_MS } from '../compat.ts';

export interface ServerCertificateOptions {
  dir: string;
  host: string;
  /** The host's address in the manifest; null while it is unknown. */
  address: () => string | null;
  /** The major version of the cluster's PostgreSQL; null while it is unknown. */
  major: () => number | null;
  /** Whether wantsCertificate() is true for a group of the cluster. */
  isWanted?: () => boolean;
  /**
   * The certificate authorities that the cluster trusts, as PEM. The first one signs new
   * certificates.
   */
  ca: () => string;
  certify: (request: CertificateRequest) => Promise<{ ca: string; cert: string }>;
  /** Called when there is a new certificate. */
  onChange: () => void;
  log: Log;
  /** In milliseconds since 1970. */
  now?: () => number;
}

export class ServerCertificate {
  readonly #options: ServerCertificateOptions;
  #identity: Identity | null = null;
  readonly #fits = new LastResult<boolean>();
  readonly #namesLocalhost = new LastResult<boolean>();
  #askAgainAt = 0;
  /** Renewals run one after the other. */
  readonly #queue = new SerialQueue();

  constructor(options: ServerCertificateOptions) {
    this.#options = options;
  }

  /** Null if there is no certificate: the servers then run without TLS. */
  get current(): { cert: string; key: string } | null {
    return this.#identity === null ? null : { cert: this.#identity.cert, key: this.#identity.key };
  }

  /** Reads the certificate that an earlier agent of this host has stored. */
  async load(): Promise<void> {
    this.#identity = await readIdentity(this.#options.dir).catch(nullIfAbsent);
  }

  /**
   * Gets a new certificate if there is none, or if it expires soon or no longer matches the host's
   * address or the cluster's certificate authority; with `force`, in any case. A host on a loopback
   * address gets none, unless it has routers or its libpq may lack `require_auth`.
   * @throws the errors of `certify`
   */
  renew(force = false): Promise<void> {
    return this.#queue.run(() => this.#renew(force));
  }

  async renewIfPossible(): Promise<void> {
    try {
      await this.renew();
    } catch (err) {
      // There may be no leading agent at the moment, or it may not know this host yet.
      this.#options.log.warn({ err }, "this host's servers have no new certificate yet");
    }
  }

  async #renew(force: boolean): Promise<void> {
    const { dir, host, certify, onChange, log, now = Date.now } = this.#options;
    const address = this.#options.address();
    if (address === null) return;
    if (!needsCertificate(address, this.#options.major()) && !this.#options.isWanted?.()) return;
    const [cert, ca] = [this.#identity?.cert, this.#options.ca()];
    const lasts = cert !== undefined && !isDue(cert, now());
    const isUsable =
      !force && lasts && this.#fits.of([cert, address, ca], () => fits(cert, address, ca));
    if (isUsable && (now() < this.#askAgainAt || this.#hasAllNames(cert, address))) return;
    const key = makeKey();
    const identity = { ...(await certify(makeRequest(serverNameOf(host), key))), key };
    if (isUsable && !this.#hasAllNames(identity.cert, address)) {
      this.#askAgainAt = now() + OLDER_LEADER_MS;
      return;
    }
    await writeIdentity(dir, identity);
    this.#identity = identity;
    log.info({ address }, "this host's servers have a new certificate");
    onChange();
  }

  #hasAllNames(cert: string, address: string): boolean {
    return (
      !isLocalhost(address) ||
      this.#namesLocalhost.of(
        [cert],
        () => new X509Certificate(cert).checkHost('localhost') !== undefined,
      )
    );
  }
}

function fits(cert: string, address: string, ca: string): boolean {
  const signer = certificatesIn(ca)[0] ?? '';
  const certificate = new X509Certificate(cert);
  const names = isIP(address) === 0 ? certificate.checkHost(address) : certificate.checkIP(address);
  return names !== undefined && certificate.verify(new X509Certificate(signer).publicKey);
}

/** Whether the group has a use for a certificate on loopback addresses, too. */
export const wantsCertificate = (group: GroupSpec): boolean => hasProxy(group) || hasTlsRule(group);
