/** The command line of `npm run chaos`, and the rounds that it asks for. Pure. */
import { parseArgs } from 'node:util';
import { FAULT_KINDS, isPossible, losesDisk, type FaultKind } from './faults/plan.ts';
import type { RoundOrder } from './round.ts';
import type { Series } from './session.ts';
import { TOPOLOGIES, topologyOf, type TopologyName } from './topologies.ts';

export const USAGE = `usage: npm run chaos -- [--rounds N] [--seed S] [--jobs N] [--topology T|all] [--postgres 15|18]
                        [--longest SECONDS] [--faults KIND,KIND,...]... [--verbose] [--json]

  --topology  ${TOPOLOGIES.join(', ')}; by default the seed chooses any but wal, ceph, pgbouncer and shared
  --longest   the most time that the faults of a round take (16)
  --faults    a round with these faults, one after the other; repeat it for further rounds:
              ${FAULT_KINDS.join(', ')}
  --verbose   prints what happened in each round`;

/** Consecutive seeds share a cluster, since it takes as long to create as a round. */
const ROUNDS_PER_CLUSTER = 6;
/** Their number is odd, so that each meets both versions of PostgreSQL. */
const MIXTURE: readonly TopologyName[] = [
  'routed',
  'three-node',
  'local-replicas',
  'routed',
  'three-node',
  'two',
  'five',
  'network',
  'network',
];

export interface Options {
  series: Series[];
  jobs: number;
  verbose: boolean;
  json: boolean;
}

/**
 * @param versions the versions of PostgreSQL that clusters use in turn
 * @throws Error if the arguments are wrong
 */
export function readOptions(args: string[], versions: readonly number[]): Options {
  const { values } = parseArgs({
    args,
    options: {
      rounds: { type: 'string' },
      seed: { type: 'string', default: '1' },
      jobs: { type: 'string', default: '1' },
      topology: { type: 'string' },
      postgres: { type: 'string' },
      longest: { type: 'string', default: '16' },
      faults: { type: 'string', multiple: true, default: [] },
      verbose: { type: 'boolean', default: false },
      json: { type: 'boolean', default: false },
    },
  });
  const lists = values.faults.map(readKinds);
  const first = number(values.seed, 1);
  const longest = number(values.longest, 1) * 1000;
  const count = number(values.rounds ?? String(lists.length || ROUNDS_PER_CLUSTER), 1);
  const chosen = TOPOLOGIES.filter((name) => [name, 'all'].includes(values.topology ?? ''));
  if (values.topology !== undefined && chosen.length === 0)
    throw new Error(`there is no topology "${values.topology}"`);

  const series = new Map<string, Series>();
  for (const named of chosen.length > 0 ? chosen : [null]) {
    for (let i = 0; i < count; i += 1) {
      const seed = first + i;
      const turn = Math.floor((seed - 1) / ROUNDS_PER_CLUSTER);
      const topology = named ?? (MIXTURE[turn % MIXTURE.length] as TopologyName);
      const version = number(values.postgres ?? String(versions[turn % versions.length]), 15);
      const kinds = lists[i % lists.length];
      const unfit = kinds?.find((kind) => !isPossible(kind, topologyOf(topology)));
      if (unfit !== undefined) throw new Error(`the topology ${topology} can't have ${unfit}`);
      const round: RoundOrder = { seed, longest, ...(kinds && { kinds }) };
      const key = `${topology} ${turn}`;
      // Each driver meets each version.
      const driver = turn % 4 < 2 ? 'btrfs' : 'reflink';
      series.set(key, {
        topology,
        version,
        driver,
        rounds: [...(series.get(key)?.rounds ?? []), round],
      });
    }
  }
  const { verbose, json } = values;
  return { series: [...series.values()], jobs: number(values.jobs, 1), verbose, json };
}

/** The arguments that repeat one round, on a new cluster. */
export const argumentsFor = ({ topology, version }: Series, round: RoundOrder): string =>
  `--rounds 1 --seed ${round.seed} --topology ${topology} --postgres ${version} --longest ${round.longest / 1000}${round.kinds ? ` --faults ${round.kinds.join()}` : ''}`;

function readKinds(list: string): FaultKind[] {
  const kinds = list.split(',').map((name) => {
    const kind = FAULT_KINDS.find((one) => one === name);
    if (kind === undefined) throw new Error(`there is no fault "${name}"`);
    return kind;
  });
  if (kinds.filter(losesDisk).length > 1)
    throw new Error(`a round can lose only one disk: ${kinds.filter(losesDisk).join(', ')}`);
  return kinds;
}

function number(text: string, least: number): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < least)
    throw new Error(`"${text}" is not a whole number of at least ${least}`);
  return value;
}
