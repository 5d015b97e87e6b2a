/**
 * Watches the status through a round, asking the agents in turn, and probes what it promises (see
 * health.ts). It runs on the switch, so that no blocked path is in its way.
 */
import type { StatusDocument } from '../src/model/api.ts';
import type { Lifecycle } from '../src/system/lifecycle.ts';
import { connectTo, drop } from '../test/support/connect.ts';
import { clock, emptyHistory, type Place } from './clients/protocol.ts';
import { write } from './clients/session.ts';
import { routerOf, type ChaosCluster } from './cluster.ts';
import { PROBE_MS, type HealthClaim, type Probe } from './health.ts';

const LOOK_MS = 1_000;
/** The number in the rows that probes insert. */
const SESSION = 200;

export class Monitor {
  readonly claims: HealthClaim[] = [];
  readonly probes: Probe[] = [];
  /** The commits of the probes. */
  readonly history = emptyHistory();
  /** The last status that named a primary. During a fault there may be no agent that answers. */
  status: StatusDocument;
  readonly #cluster: ChaosCluster;
  readonly #note: (text: string) => void;
  /** The entrance of each probe that is under way. */
  readonly #waiting: Place[] = [];
  #noted = '';
  #rows = 0;

  constructor(cluster: ChaosCluster, status: StatusDocument, note: (text: string) => void) {
    this.#cluster = cluster;
    this.status = status;
    this.#note = note;
  }

  /** @param places the members with data, and the routers */
  start(life: Lifecycle, places: readonly Place[]): void {
    const { hosts } = this.#cluster.topology;
    let turn = 0;
    // A look does not wait for the one before it, which may hang.
    life.every(LOOK_MS, 'watching the status', () =>
      life.run('looking at the status', async () => {
        turn += 1;
        const healthy = await this.#look(hosts[turn % hosts.length] as string);
        const entrances = entrancesOf(this.status);
        const promised = places.filter(({ name }) => entrances.includes(name));
        // Probes that pile up during an outage would delay its end, so only a claim adds to them.
        const due = promised.filter((place) => healthy || !this.#waiting.includes(place));
        await Promise.all(due.map((place) => this.#probe(place)));
      }),
    );
  }

  /** Returns whether the answer was "healthy". */
  async #look(host: string): Promise<boolean> {
    const asked = clock();
    const status = await this.#cluster.status(host).catch(() => null);
    const group = status?.groups[0];
    if (status === null || group === undefined) return false;
    if (group.state === 'healthy')
      this.claims.push({ host, asked, answered: clock(), entrances: entrancesOf(status) });
    if (group.primary !== null) this.status = status;
    const leader = status.agents.find((agent) => agent.state === 'leader')?.host ?? 'nobody';
    const now = `leader ${leader}, term ${group.term}, primary ${group.primary ?? 'none'}, ${group.state}${group.reason === '' ? '' : `: ${group.reason}`}`;
    if (now !== this.#noted) this.#note(now);
    this.#noted = now;
    return group.state === 'healthy';
  }

  async #probe(place: Place): Promise<void> {
    const began = clock();
    this.#waiting.push(place);
    this.#rows += 1;
    const row = { w: SESSION, n: this.#rows };
    let error: string | null = null;
    try {
      const client = await connectTo(place, { connectMs: PROBE_MS });
      const limit = setTimeout(() => drop(client), began + PROBE_MS - clock());
      await write(client, this.history, row).finally(() => {
        clearTimeout(limit);
        drop(client);
      });
    } catch (failure) {
      error = clock() - began < PROBE_MS - 1 ? (failure as Error).message : 'no answer';
    }
    this.#waiting.splice(this.#waiting.indexOf(place), 1);
    this.probes.push({ entrance: place.name, began, error });
  }
}

const entrancesOf = ({ groups: [group] }: StatusDocument): string[] => [
  ...(group?.primary == null ? [] : [group.primary]),
  ...(group?.routers ?? []).map(({ host }) => routerOf(host)),
];
