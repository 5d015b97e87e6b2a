/**
 * Watches the status through a round, asking the agents in turn, and the write checks. It probes what
 * they promise (health.ts, write-checks.ts). It runs on the switch, so that no blocked path is in its way.
 */
import type { StatusDocument } from '../src/model/api.ts';
import type { Lifecycle } from '../src/system/lifecycle.ts';
import { statusAt } from '../test/support/checks.ts';
import { connectTo, drop } from '../test/support/connect.ts';
import { clock, emptyHistory, type Place } from './clients/protocol.ts';
import { write } from './clients/session.ts';
import { pgBouncerOf, routerOf, type ChaosCluster } from './cluster.ts';
import { PROBE_MS, type HealthClaim, type Probe } from './health.ts';
import type { CheckAnswer } from './write-checks.ts';

const LOOK_MS = 1_000;
/** The number in the rows that probes insert. */
const SESSION = 200;

export class Monitor {
  readonly claims: HealthClaim[] = [];
  readonly probes: Probe[] = [];
  readonly checks: CheckAnswer[] = [];
  readonly quorumWaits: number[] = [];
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

  /**
   * @param checked the members with data, and the routers
   * @param pgbouncers these have no write check
   */
  start(life: Lifecycle, checked: readonly Place[], pgbouncers: readonly Place[]): void {
    const { hosts } = this.#cluster.topology;
    const places = [...checked, ...pgbouncers];
    const urls = writeChecksOf(this.status, checked);
    const passes = new Set<Place>();
    for (const [place, url] of urls)
      life.every(LOOK_MS, 'asking a write check', async () => {
        const passed = (await statusAt(url, 'GET', 2 * LOOK_MS)) === 200;
        this.checks.push({ entrance: place.name, at: clock(), passed });
        passes[passed ? 'add' : 'delete'](place);
      });
    let turn = 0;
    // A look does not wait for the one before it, which may hang.
    life.every(LOOK_MS, 'watching the status', () =>
      life.run('looking at the status', async () => {
        turn += 1;
        const healthy = await this.#look(hosts[turn % hosts.length] as string);
        const entrances = entrancesOf(this.status);
        const promised = places.filter(
          (place) => entrances.includes(place.name) || passes.has(place),
        );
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
    if (group.reasons?.some(({ code }) => code === 'no-quorum')) this.quorumWaits.push(asked);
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
      const limit = setTimeout(() => drop(client), Math.max(0, began + PROBE_MS - clock()));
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

function writeChecksOf(
  { groups: [group] }: StatusDocument,
  places: readonly Place[],
): [Place, string][] {
  return places.map((place) => {
    const member = group!.members.find(({ name }) => name === place.name);
    const [port, path] = member
      ? [new URL(member.healthUrl!).port, 'primary']
      : [place.port, 'health'];
    return [place, `http://${place.host}:${port}/${path}`];
  });
}

const entrancesOf = ({ groups: [group] }: StatusDocument): string[] => [
  ...(group?.primary == null ? [] : [group.primary]),
  ...(group?.routers ?? []).map(({ host }) => routerOf(host)),
  ...(group?.pgbouncers ?? []).map(({ host }) => pgBouncerOf(host)),
];
