/** Counts what a session does, for SHOW STATS. The names and units are pgbouncer's. */

/** The totals of one database. Times are in microseconds. */
export const newTotals = (): Totals => ({
  xact_count: 0,
  query_count: 0,
  received: 0,
  sent: 0,
  xact_time: 0,
  query_time: 0,
  wait_time: 0,
});

export type Totals = Record<
  'xact_count' | 'query_count' | 'received' | 'sent' | 'xact_time' | 'query_time' | 'wait_time',
  number
>;

const micros = (): number => performance.now() * 1_000;

export class Meter {
  readonly totals: Totals;
  /** When the present transaction, request and wait have begun; 0 if there is none. */
  #xactAt = 0;
  #queryAt = 0;
  #waitAt = 0;
  #restsSince = micros();

  constructor(totals: Totals) {
    this.totals = totals;
  }

  /** For how long the session has been waiting, in microseconds. */
  get waited(): number {
    return this.#waitAt === 0 ? 0 : micros() - this.#waitAt;
  }

  /** For how long the session has been outside a transaction without a request, in milliseconds. */
  get idleMs(): number {
    return this.#xactAt + this.#waitAt > 0 ? 0 : (micros() - this.#restsSince) / 1_000;
  }

  /** A message goes to a server. */
  asks(endsRequest: boolean): void {
    if (endsRequest) this.totals.query_count += 1;
    this.#queryAt ||= micros();
    this.#xactAt ||= this.#queryAt;
  }

  answered(endsTransaction: boolean): void {
    if (this.#queryAt === 0) return;
    const { totals } = this;
    const now = micros();
    totals.query_time += now - this.#queryAt;
    this.#queryAt = 0;
    if (!endsTransaction) return;
    totals.xact_count += 1;
    totals.xact_time += now - this.#xactAt;
    this.#xactAt = 0;
    this.#restsSince = now;
  }

  waits(begins: boolean): void {
    this.totals.wait_time += this.waited;
    this.#restsSince = micros();
    this.#waitAt = begins ? this.#restsSince : 0;
  }
}
