/** Follows the files of the user's certificate, and keeps the last one that was sound. */
import type { ProxyConfig } from '../../contract/router.ts';
import { flawOf, readOwnCertificate } from '../../common/identity/own-certificate.ts';
import { toReport } from '../../system/errors.ts';
import { storedConfig } from './process.ts';

/** A renewal writes two files, which do not fit each other for a moment. */
const GRACE_MS = 3_000;

export class OwnCertificate {
  /** Why the files are refused; null if they are not. */
  problem: string | null = null;
  readonly #dir: string;
  #accepted: ProxyConfig['ownTls'];
  #refusedSince: number | null = null;

  constructor(dir: string) {
    this.#dir = dir;
  }

  get accepted(): string | undefined {
    return this.#accepted?.cert;
  }

  /** Adds the last certificate that was accepted. Without one, the cluster's is used. */
  addTo(config: ProxyConfig): ProxyConfig {
    return config.certificate && this.#accepted ? { ...config, ownTls: this.#accepted } : config;
  }

  async read(files: ProxyConfig['certificate']): Promise<void> {
    try {
      this.#accepted = files && (await readOwnCertificate(files));
      this.problem = this.#refusedSince = null;
    } catch (error) {
      this.#refusedSince ??= performance.now();
      if (performance.now() - this.#refusedSince > GRACE_MS) this.problem = toReport(error).message;
      if (this.#accepted !== undefined) return;
      // The stored certificate may have been accepted by less strict rules.
      const stored = (await storedConfig(this.#dir))?.ownTls;
      if (stored !== undefined && flawOf(stored) === null) this.#accepted = stored;
    }
  }
}
