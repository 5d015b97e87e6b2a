/** Combines the gtm's definitions with the datanodes' statistics. Pure. */
import { excessOf, type Datanode, type Shards, type Spread } from '../../api/shards.ts';
import type { Heard } from './probe.ts';
import type { DatanodeReading, Definition, GtmReading } from './read.ts';

/** An answer has at most this many tables. */
const MOST_TABLES = 100;
const MOST_IN_DOUBT = 20;
/** The spread of a smaller table does not matter. */
const LEAST_ROWS = 1_000;

export interface Readings {
  engine: Shards['engine'];
  gtm: GtmReading | null;
  datanodes: ReadonlyMap<string, Heard<DatanodeReading>>;
}

type Size = Record<'rows' | 'bytes', number>;

export function spreadOf(
  { engine, gtm, datanodes }: Readings,
  search: string,
): Pick<Shards, 'datanodes' | 'tables' | 'counts' | 'skewed' | 'inDoubt'> {
  const byName = new Map(gtm?.tables.map((one) => [one.name, one]));
  const rootOf = (name: string | undefined): Definition | undefined => {
    const table = byName.get(name ?? '');
    return table?.parent == null ? table : (rootOf(table.parent) ?? table);
  };
  const shards = new Map(gtm?.shards.map(({ id, node, table }) => [`${node} ${id}`, table]));
  const sizes = new Map<string, Map<Definition, Size>>();
  for (const [node, { value }] of datanodes) {
    if (value === null || gtm === null) continue;
    const own = new Map<Definition, Size>();
    sizes.set(node, own);
    for (const { name, rows, bytes } of value.tables) {
      // Citus appends the id of the shard to the name of its table.
      const table = rootOf(
        engine === 'citus' ? shards.get(`${node} ${/_(\d+)"?$/.exec(name)?.[1]}`) : name,
      );
      if (table === undefined) continue;
      const sum = own.get(table) ?? { rows: 0, bytes: 0 };
      own.set(table, { rows: sum.rows + rows, bytes: sum.bytes + bytes });
    }
  }

  const describe = (table: Definition): Spread => {
    const { name, method, column } = table;
    const parts = table.nodes.map((node) => ({
      name: node,
      size: sizes.has(node) ? (sizes.get(node)!.get(table) ?? { rows: 0, bytes: 0 }) : null,
    }));
    const known = parts.flatMap(({ size }) => size ?? []);
    const total = (of: keyof Size): number | null =>
      known.length < parts.length ? null : sumOf(known, (size) => size[of]);
    const isCopied = method === 'replication';
    const values = parts.map((one) => ({ name: one.name, value: one.size?.rows ?? null }));
    const skew = excessOf(values, LEAST_ROWS);
    const largest = excessOf(
      parts.map((one) => ({ name: one.name, value: one.size?.bytes ?? null })),
      0,
    );
    return {
      name,
      method,
      column,
      nodes: values.map((one) => ({ name: one.name, rows: one.value })),
      rows: isCopied ? (known[0]?.rows ?? null) : total('rows'),
      bytes: total('bytes'),
      // Citus copies a replicated table when it is needed, and keeps the others in one shard.
      unused:
        engine === 'citus' && method !== 'hash'
          ? []
          : [...datanodes.keys()].filter((node) => !table.nodes.includes(node)),
      // A server forgets its counts in a crash or a failover, so the sizes have to agree.
      skew: !isCopied && skew?.name === largest?.name ? skew : null,
    };
  };
  const urgency = ({ skew, unused }: Spread): number => (skew ? 2 : Math.min(unused.length, 1));
  const all = [...byName.values()]
    .filter((one) => rootOf(one.name) === one)
    .map(describe)
    .sort(
      (a, b) =>
        urgency(b) - urgency(a) || (b.bytes ?? 0) - (a.bytes ?? 0) || (a.name < b.name ? -1 : 1),
    );
  const matching = all.filter(({ name }) => name.toLowerCase().includes(search.toLowerCase()));

  const figuresOf = ([name, { value, rate, error }]: [
    string,
    Heard<DatanodeReading>,
  ]): Datanode => {
    const own = sizes.has(name) ? [...sizes.get(name)!] : null;
    const isOwnShard = (one: GtmReading['shards'][number]): boolean =>
      one.node === name && byName.get(one.table)?.method === 'hash';
    return {
      name,
      error,
      rows: own && sumOf(own, ([{ method }, { rows }]) => (method === 'replication' ? 0 : rows)),
      bytes: own && sumOf(own, ([, { bytes }]) => bytes),
      load: rate,
      sessions: value?.sessions ?? null,
      shards: engine === 'citus' && gtm !== null ? gtm.shards.filter(isOwnShard).length : null,
    };
  };
  return {
    datanodes: [...datanodes].map(figuresOf),
    tables: matching.slice(0, MOST_TABLES),
    counts: {
      all: all.length,
      matching: matching.length,
      replicated: all.filter(({ method }) => method === 'replication').length,
      narrow: all.filter(({ unused }) => unused.length > 0).length,
    },
    skewed: all[0]?.skew ? all[0] : null,
    inDoubt: {
      oldest: [...datanodes]
        .flatMap(([datanode, { value }]) =>
          (value?.oldestPrepared ?? []).map((one) => ({ ...one, datanode })),
        )
        .sort((a, b) => b.ageMs - a.ageMs)
        .slice(0, MOST_IN_DOUBT),
      count: sumOf([...datanodes.values()], ({ value }) => value?.prepared ?? 0),
    },
  };
}

export const sumOf = <T>(all: readonly T[], of: (one: T) => number): number =>
  all.reduce((sum, one) => sum + of(one), 0);
