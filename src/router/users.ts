/**
 * The group's users, as the router knows them. With the SCRAM verifiers it can check passwords that
 * it does not know.
 */
import { randomBytes } from 'node:crypto';
import { mockVerifier, parseVerifier, type ScramVerifier, type Verifiers } from '../wire/scram.ts';
import type { KnownUser } from './probe.ts';

/** How long a user is cached, and so how long a changed password can go unnoticed. */
const KEPT_MS = 2_000;

export class Users implements Verifiers {
  /** Seeds the mock verifiers of users who do not exist. */
  readonly #secret = randomBytes(32);
  readonly #read: (user: string) => Promise<KnownUser>;
  readonly #known = new Map<string, KnownUser & { at: number }>();

  constructor(read: (user: string) => Promise<KnownUser>) {
    this.#read = read;
  }

  /** @throws the errors of `read`, if the user has not been read before */
  async get(user: string): Promise<ScramVerifier> {
    const { verifier } = await this.#find(user);
    return verifier?.startsWith('SCRAM-SHA-256$') === true
      ? parseVerifier(verifier)
      : mockVerifier(user, this.#secret);
  }

  async isSuperuser(user: string): Promise<boolean> {
    return (await this.#find(user)).isSuperuser;
  }

  async #find(user: string): Promise<KnownUser> {
    const known = this.#known.get(user);
    if (known !== undefined && performance.now() - known.at < KEPT_MS) return known;
    try {
      const found = await this.#read(user);
      // Unknown users are not cached, because unauthenticated clients can send any number of names.
      if (found.verifier === null) this.#known.delete(user);
      else this.#known.set(user, { at: performance.now(), ...found });
      return found;
    } catch (error) {
      // While no server answers, users can still log in with the password that was valid before.
      if (known === undefined) throw error;
      return known;
    }
  }
}
