/** Applies the manifest's limits for the clients of roles and databases. The supervisor counts them. */
import type { RouterLimit } from '../../model/spec.ts';
import { ClientError } from '../../wire/server.ts';
import { withOwnCounts } from '../compat.ts';
import { keyOf, limitsFor, type Counted } from '../limits.ts';

/** How many superusers may connect to a router whose endpoint has reached its limit of clients. */
const FOR_ADMINS = 3;
const RESERVE = 'reserve';

export interface Counter {
  /** Returns false if the limit is reached. */
  enter(key: string, limit: number): Promise<boolean>;
  leave(key: string): void;
}

export class ClientLimits {
  config: { limits?: RouterLimit[] | undefined; idleMs?: number | undefined } = {};
  readonly #counter: Counter;

  constructor(counter: Counter) {
    this.#counter = withOwnCounts(counter);
  }

  /** For how long the client may be idle; 0 if there is no limit. */
  idleMsOf(who: Counted): number {
    const own = limitsFor(this.config.limits ?? [], who).find((one) => one.idleMs !== undefined);
    return own?.idleMs ?? this.config.idleMs ?? 0;
  }

  /**
   * @param usesReserve whether the endpoint has no seat left
   * @returns what has to be called when the client has gone
   * @throws ClientError
   */
  async enter(who: Counted, usesReserve: boolean): Promise<() => void> {
    const taken: string[] = [];
    const leave = (): void => {
      for (const key of taken.splice(0)) this.#counter.leave(key);
    };
    const take = async (key: string, limit: number, refusal: string): Promise<void> => {
      if (!(await this.#counter.enter(key, limit))) {
        leave();
        throw new ClientError('53300', refusal);
      }
      taken.push(key);
    };
    if (usesReserve)
      await take(RESERVE, who.isSuperuser ? FOR_ADMINS : 0, 'sorry, too many clients already');
    for (const one of limitsFor(this.config.limits ?? [], who))
      if (one.clients !== undefined)
        await take(keyOf(one), one.clients, `too many connections for ${one.kind} "${one.name}"`);
    return leave;
  }
}
