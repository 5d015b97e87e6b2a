/**
 * This agent's certificate and key, and the certificate authorities that it trusts, both on disk
 * and in memory.
 */
import { SerialQueue } from '../../system/serial-queue.ts';
import type { Identity } from './ca.ts';
import { readIdentity, writeIdentity } from './files.ts';
import { makeKey, makeRequest } from './request.ts';
import { invalidity } from './validity.ts';
import type { CertificateRequest } from '../../model/agents.ts';

export class Credentials {
  readonly #dir: string;
  readonly #onChange: (identity: Identity) => void;
  #identity: Identity;
  /** Changes run one after the other, so that none overwrites the result of another. */
  readonly #queue = new SerialQueue();

  /** @param onChange is called with each new identity, after it has been written to disk */
  constructor(dir: string, identity: Identity, onChange: (identity: Identity) => void) {
    this.#dir = dir;
    this.#identity = identity;
    this.#onChange = onChange;
  }

  get identity(): Identity {
    return this.#identity;
  }

  /** Trusts these certificate authorities (PEM) and no others. */
  trust(ca: string): Promise<void> {
    return this.#change(async () => (ca === this.#identity.ca ? null : { ...this.#identity, ca }));
  }

  /** Creates a new key, and calls `sign` to get a certificate for it. */
  renew(
    name: string,
    sign: (request: CertificateRequest) => Promise<{ ca: string; cert: string }>,
  ): Promise<void> {
    return this.#change(async () => {
      const key = makeKey();
      return { ...(await sign(makeRequest(name, key))), key };
    });
  }

  /** While this agent's certificate is not valid, only a command on its machine can replace it. */
  reloadIfInvalid(): Promise<void> {
    return this.#change(async () => {
      if (invalidity(this.#identity, Date.now()) === null) return null;
      const stored = await readIdentity(this.#dir);
      return invalidity(stored, Date.now()) === null ? stored : null;
    });
  }

  #change(makeNext: () => Promise<Identity | null>): Promise<void> {
    return this.#queue.run(() => this.#replace(makeNext));
  }

  async #replace(makeNext: () => Promise<Identity | null>): Promise<void> {
    const identity = await makeNext();
    if (identity === null) return;
    await writeIdentity(this.#dir, identity);
    this.#identity = identity;
    this.#onChange(identity);
  }
}
