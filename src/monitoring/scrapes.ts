/** Gets the facts for /metrics from the agent, which no number of scrapes can keep busy. */
import type { MetricFacts } from './metrics/facts.ts';
import { renderMetrics } from './metrics/render.ts';

/** Scrapes within this time of one another share their facts. */
const SHARED_MS = 1_000;
const PATIENCE_MS = 5_000;

type Only = Parameters<typeof renderMetrics>[1];

export class Scrapes {
  readonly #ask: () => void;
  #round: {
    facts: Promise<MetricFacts | null>;
    texts: Map<string, Promise<string | null>>;
  } | null = null;
  #resolve: (facts: MetricFacts | null) => void = () => undefined;
  #patience: NodeJS.Timeout | undefined;

  /** @param ask requests the facts, which are then passed to take() */
  constructor(ask: () => void) {
    this.#ask = ask;
  }

  text(only: Only): Promise<string | null> {
    if (this.#round === null) {
      const facts = new Promise<MetricFacts | null>((resolve) => (this.#resolve = resolve));
      this.#round = { facts, texts: new Map() };
      this.#patience = setTimeout(() => this.#giveUp(), PATIENCE_MS);
      this.#ask();
    }
    const { facts, texts } = this.#round;
    const key = JSON.stringify(only ?? null);
    const text = texts.get(key) ?? facts.then((known) => known && renderMetrics(known, only));
    texts.set(key, text);
    return text;
  }

  take(facts: MetricFacts | null): void {
    clearTimeout(this.#patience);
    this.#resolve(facts);
    setTimeout(() => (this.#round = null), SHARED_MS);
  }

  /** The round stays, so that an agent that hangs gets no further requests. */
  #giveUp(): void {
    this.#resolve(null);
  }
}
