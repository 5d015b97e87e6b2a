/** Generates random statements on tables with all kinds of distribution. */
import { Dice, type Random } from './random-dice.ts';

/** The random number generator of Park and Miller. The same seed gives the same numbers. */
export function generator(seed: number): Random {
  let state = (seed % 2_147_483_646) + 1;
  return (below) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % below;
  };
}

/** The columns of each table, and those by which it can be distributed. */
const COLUMNS: Record<string, [definition: string, keys: string[]]> = {
  customers: ['id int primary key, name text, city int', ['id']],
  orders: ['id int primary key, customer int, item text, amount numeric(10,2), day date', ['id']],
  lines: [
    'order_id int, n int, qty int, price numeric(8,2), primary key (order_id, n)',
    ['order_id', 'order_id', 'n'],
  ],
  cities: ['id int primary key, name text, size float8', ['id']],
  visits: ['at int, who int, what text', ['at']],
};

interface Table {
  name: string;
  key: string;
  integers: readonly string[];
  numbers: readonly string[];
  texts: readonly string[];
}

const ALL: readonly Table[] = [
  { name: 'customers', key: 'id', integers: ['id', 'city'], numbers: [], texts: ['name'] },
  { name: 'orders', key: 'id', integers: ['id', 'customer'], numbers: ['amount'], texts: ['item'] },
  {
    name: 'lines',
    key: 'order_id',
    integers: ['order_id', 'n', 'qty'],
    numbers: ['price'],
    texts: [],
  },
  { name: 'cities', key: 'id', integers: ['id'], numbers: [], texts: ['name'] },
  { name: 'visits', key: 'at', integers: ['at', 'who'], numbers: [], texts: ['what'] },
];

/** The number of different integers. There are few, so that joins find matching rows. */
const IDS = 40;

interface Named {
  alias: string;
  table: Table;
}

export class RandomSql extends Dice {
  /** Statements that create the tables, with random types, partitions and distributions. */
  schema(): string[] {
    return Object.entries(COLUMNS).flatMap(([name, [definition, keys]]) => {
      const columns = definition
        .replaceAll(/\bint\b/g, () => this.one(['int', 'int', 'bigint', 'smallint']))
        .replaceAll(/\btext\b/g, () => this.one(['text', 'varchar', 'text collate "C"']));
      const key = this.one(keys);
      const method =
        name === 'visits' && this.chance(50)
          ? 'roundrobin'
          : this.one([
              `hash(${key})`,
              `hash(${key})`,
              `hash(${key})`,
              `modulo(${key})`,
              'replication',
            ]);
      const nodes = this.chance(80)
        ? ''
        : ` to node (${this.one(['dn2', 'dn1, dn2', 'dn3, dn2, dn1'])})`;
      const partitions = this.chance(20) ? [0, 1] : [];
      const partitioning = partitions.length > 0 ? `partition by hash (${key})` : '';
      return [
        `create table ${name} (${columns}) ${partitioning} distribute by ${method}${nodes}`,
        ...partitions.map(
          (i) =>
            `create table ${name}${i} partition of ${name} for values with (modulus 2, remainder ${i})`,
        ),
        `create view ${name}_view as select ${this.one(['', '', 'distinct'])} * from ${name} where ${key} <> 3`,
        `create view ${name}_places as select *, ctid as place, tableoid as source from ${name}`,
      ];
    });
  }

  /** The name of a table, or of a view with the same columns. */
  #named({ name }: Table): string {
    return this.chance(10) ? `${name}_view` : name;
  }

  /** Statements that fill the tables. */
  fill(): string[] {
    const rows = (count: number, row: (i: number) => string): string =>
      Array.from({ length: count }, (_, i) => `(${row(i)})`).join(', ');
    const number = (): string => (this.chance(10) ? 'null' : String(this.below(IDS)));
    const text = (): string => (this.chance(10) ? 'null' : `'${this.one(TEXTS)}'`);
    return [
      `insert into customers values ${rows(30, (i) => `${i}, ${text()}, ${number()}`)}`,
      `insert into orders values ${rows(60, (i) => `${i}, ${number()}, ${text()}, ${this.below(1000)}.${this.below(100)}, date '2026-01-01' + ${this.below(90)}`)}`,
      `insert into lines values ${rows(90, (i) => `${i % 45}, ${Math.floor(i / 45)}, ${number()}, ${this.below(100)}.5`)}`,
      `insert into cities values ${rows(12, (i) => `${i}, ${text()}, ${this.below(100)}`)}`,
      `insert into visits values ${rows(50, () => `${number()}, ${number()}, ${text()}`)}`,
    ];
  }

  /** @returns the statement, whether it determines the order of its rows, and whether it has system columns */
  next(): { sql: string; ordered: boolean; hasSystemColumns?: true } {
    const kind = this.below(100);
    if (kind < 8) return { sql: this.#systemColumns(), ordered: false, hasSystemColumns: true };
    if (kind < 16) return { sql: this.#groupingSets(), ordered: false };
    if (kind < 68) return this.#select();
    if (kind < 72)
      return {
        sql: `${this.#plain()} ${this.one(['union', 'union all', 'except', 'intersect'])} ${this.#plain()}`,
        ordered: false,
      };
    return { sql: this.#change(), ordered: false };
  }

  /** On one server, the result does not depend on the values, because a table and a place identify a row. */
  #systemColumns(): string {
    const table = this.one(ALL);
    const { name, key } = table;
    const [from, place, source] = this.one([
      [name, 'ctid', 'tableoid'],
      [name, 'ctid', 'tableoid'],
      [`${name}_places`, 'place', 'source'],
      [`(select *, place::text as p, source as s from ${name}_places)`, 'p', 's'],
    ]);
    const row = (alias: string): string => `${alias}.${source}::regclass::text, ${alias}.${place}`;
    const where = `where ${this.#condition([{ alias: 'a', table }], 0)}`;
    const rest = `from ${from} a ${where}`;
    const keyed = this.one(['', `, a.${key}`]);
    const raw = `a.${source}, a.${place}`;
    const identity = this.one([row('a'), raw]) + keyed;
    return this.one([
      `select count(*) ${rest} group by ${identity}`,
      `select count(*) ${rest} group by rollup ((${identity}))`,
      `select count(distinct (${identity})) ${rest}`,
      `select distinct on (${identity}) a.${key} ${rest}`,
      `select count(*) over (partition by ${identity}) ${rest}`,
      `select count(*) from (select ${identity} ${rest} union select ${identity} ${rest}) u`,
      `with q as (select distinct ${identity} ${rest}) select count(*) from q`,
      `select count(distinct a.${source}), count(a.${place}) ${rest}`,
      `select a.${source}::regclass::text, count(*) ${rest} group by ${this.one(['1', `a.${source}`])}${keyed}`,
      `select a.${source}::regclass, a.${place} is null ${rest} ${this.one(['', `order by a.${key}`])}`,
      `select count(*) ${rest} and a.${source} = '${name}'::regclass`,
      `select count(*) from ${from} a join ${from} b on (${raw}) = (b.${source}, b.${place}) ${keyed && `and a.${key} = b.${key}`} ${where}`,
      `select count(*) ${rest} and (${row('a')}) in (select ${row('b')} from ${from} b where b.${key} < 9)`,
      `with q as (update ${name} a set ${key} = ${key} ${where} returning tableoid, ctid) select count(distinct q) from q`,
    ]);
  }

  #groupingSets(): string {
    const { from, sources } = this.#from();
    const [a, b] = [this.#value(sources), this.#value(sources)];
    const key = `a.${sources[0]!.table.key}`;
    const sets = this.one([
      `rollup (${a}, ${b})`,
      `cube (${a}, ${b})`,
      `grouping sets ((${a}), (${b}), ())`,
      `${a}, rollup (${b})`,
    ]);
    const [first, group] = this.one([
      ['1', sets],
      [key, `${key}, ${sets}`],
      [key, `rollup (${key}), ${sets}`],
    ]);
    const where = this.chance(50) ? ` where ${this.#condition(sources, 1)}` : '';
    const having = this.chance(25) ? ` having grouping(${b}) = ${this.below(2)}` : '';
    return `select ${first}, ${a}, ${b}, grouping(${a}, ${b}), ${this.#aggregate(sources)} from ${from}${where} group by ${group}${having}`;
  }

  #plain(): string {
    const table = this.one(ALL);
    const one = { alias: 't', table };
    return `select ${this.#integer([one])} from ${table.name} t where ${this.#condition([one], 1)}`;
  }

  #from(): { from: string; sources: Named[] } {
    const sources: Named[] = [{ alias: 'a', table: this.one(ALL) }];
    let from = `${this.#named(sources[0]!.table)} a`;
    for (const alias of ['b', 'c']) {
      if (!this.chance(alias === 'b' ? 45 : 25)) break;
      const table = this.one(ALL);
      const next = { alias, table };
      const other = this.one(sources);
      const on = this.chance(60)
        ? `${alias}.${table.key} = ${other.alias}.${other.table.key}`
        : `${alias}.${this.one(table.integers)} = ${this.#integer([other])}`;
      const more = this.chance(20) ? ` and ${this.#condition([this.one([next, other])], 0)}` : '';
      from += ` ${this.one(['join', 'join', 'join', 'left join', 'right join', 'full join'])} ${this.#named(table)} ${alias} on ${on}${more}`;
      sources.push(next);
    }
    return { from, sources };
  }

  #column(sources: readonly Named[], kind: 'integers' | 'numbers' | 'texts'): string | null {
    const found = sources.flatMap(({ alias, table }) =>
      table[kind].map((name) => `${alias}.${name}`),
    );
    return found.length === 0 ? null : this.one(found);
  }
  #integer(sources: readonly Named[]): string {
    const column = this.#column(sources, 'integers')!;
    return this.chance(80)
      ? column
      : this.one([`${column} % 7`, `abs(${column} - 3)`, `coalesce(${column}, 0)`]);
  }
  #value(sources: readonly Named[]): string {
    const kind = this.one(['integers', 'numbers', 'texts'] as const);
    return (kind === 'integers' ? null : this.#column(sources, kind)) ?? this.#integer(sources);
  }

  #condition(sources: readonly Named[], depth: number): string {
    const text = this.#column(sources, 'texts');
    const choices = [
      () => `${this.#integer(sources)} = ${this.below(IDS)}`,
      () => {
        const { alias, table } = this.one(sources);
        return `${alias}.${table.key} = ${this.below(IDS)}`;
      },
      () => `${this.#integer(sources)} ${this.one(['<', '>', '<>', '>='])} ${this.below(IDS)}`,
      () => `${this.#integer(sources)} between ${this.below(IDS)} and ${this.below(IDS)}`,
      () =>
        `${this.#integer(sources)} in (${this.below(IDS)}, ${this.below(IDS)}, ${this.below(IDS)})`,
      () => `${this.#value(sources)} is ${this.one(['', 'not '])}null`,
      () => (text === null ? 'true' : `${text} like '%${this.one(['a', 'e', 'o'])}%'`),
    ];
    if (depth > 0)
      choices.push(
        () => `(${this.#condition(sources, depth - 1)} or ${this.#condition(sources, depth - 1)})`,
        () => `${this.#condition(sources, depth - 1)} and ${this.#condition(sources, depth - 1)}`,
        () => `not (${this.#condition(sources, depth - 1)})`,
        () => {
          const inner = { alias: 's', table: this.one(ALL) };
          return `${this.one(['', 'not '])}exists (select from ${inner.table.name} s where s.${this.one(inner.table.integers)} = ${this.#integer(sources)} and ${this.#condition([inner], 0)})`;
        },
        () => {
          const inner = { alias: 's', table: this.one(ALL) };
          return `${this.#integer(sources)} in (select ${this.#integer([inner])} from ${inner.table.name} s where ${this.#condition([inner], 0)})`;
        },
      );
    return this.one(choices)();
  }

  #aggregate(sources: readonly Named[]): string {
    return this.one([
      () => 'count(*)',
      () => `count(${this.#value(sources)})`,
      () => `sum(${this.#column(sources, 'numbers') ?? this.#integer(sources)})`,
      () => `avg(${this.#column(sources, 'numbers') ?? this.#integer(sources)})`,
      () => `min(${this.#value(sources)})`,
      () => `max(${this.#value(sources)})`,
      () => `count(distinct ${this.#value(sources)})`,
      () => `sum(${this.#integer(sources)}) filter (where ${this.#condition(sources, 0)})`,
      () => {
        const text = this.#column(sources, 'texts') ?? "'x'";
        return `string_agg(${text}, ',' order by ${text})`;
      },
      () => `bool_or(${this.#condition(sources, 0)})`,
    ])();
  }

  #select(): { sql: string; ordered: boolean } {
    const { from, sources } = this.#from();
    const where = this.chance(70) ? ` where ${this.#condition(sources, 2)}` : '';
    const kind = this.below(10);
    const isGrouped = kind < 4;
    const keys = isGrouped && this.chance(70) ? [this.#value(sources)] : [];
    if (keys.length > 0 && this.chance(30)) keys.push(this.#integer(sources));
    const list = isGrouped
      ? [...keys, ...Array.from({ length: 1 + this.below(3) }, () => this.#aggregate(sources))]
      : kind === 9
        ? ['*']
        : Array.from({ length: 1 + this.below(3) }, () => this.#value(sources));
    if (kind === 8)
      list.push(
        `rank() over (partition by ${this.#value(sources)} order by ${this.#value(sources)})`,
      );
    const group = keys.length > 0 ? ` group by ${keys.map((_, i) => i + 1).join(', ')}` : '';
    const having = isGrouped && this.chance(20) ? ` having count(*) > ${this.below(4)}` : '';
    const distinct = !isGrouped && this.chance(10) ? 'distinct ' : '';
    const ordered = list[0] !== '*' && this.chance(60);
    const order = ordered
      ? ` order by ${list.map((_, i) => `${i + 1}${this.one(['', ' desc', ' nulls first'])}`).join(', ')}`
      : '';
    const limit =
      ordered && this.chance(40)
        ? ` limit ${1 + this.below(10)}${this.chance(30) ? ` offset ${this.below(5)}` : ''}`
        : '';
    const sql = `select ${distinct}${list.join(', ')} from ${from}${where}${group}${having}${order}${limit}`;
    return this.chance(8) && !ordered && list[0] !== '*'
      ? {
          sql: `with q(${list.map((_, i) => `x${i}`).join(', ')}) as (${sql}) select x0, count(*) from q group by x0`,
          ordered: false,
        }
      : { sql, ordered };
  }

  #change(): string {
    const table = this.one(ALL);
    const one = { alias: 't', table };
    const returning = this.chance(40) ? ` returning ${this.one(['*', table.integers[0]!])}` : '';
    const id = (): string => String(this.below(IDS * 2));
    const changed = table.integers.find(
      (name) => name !== 'id' && name !== table.key && name !== 'n',
    );
    const text = table.texts[0];
    const assigned = this.chance(50) || text === undefined ? changed : undefined;
    const change =
      assigned === undefined
        ? text === undefined
          ? null
          : `${text} = 'changed'`
        : `${assigned} = ${this.#integer([one])} + 1`;
    switch (this.below(6)) {
      case 0:
        return `delete from ${table.name} t where ${this.#condition([one], 0)} and t.${table.key} % 5 = 0${returning}`;
      case 1:
        return `insert into customers values (${id()}, 'new', ${id()}) on conflict (id) do update set name = excluded.name || 'x', city = customers.city${this.chance(50) ? ' returning *' : ''}`;
      case 2:
        return `insert into orders(id, customer, item) values (${id()}, 1, 'a'), (${id()}, 2, 'b') on conflict do nothing returning id`;
      case 3:
        return `insert into visits select ${this.#integer([one])}, ${id()}, 'copied' from ${table.name} t where ${this.#condition([one], 1)} order by 1 limit 2`;
      case 4: {
        const other = { alias: 'o', table: this.one(ALL) };
        if (change === null) break;
        return `update ${table.name} t set ${text === undefined ? change : `${text} = 'joined'`} from ${other.table.name} o where o.${other.table.key} = t.${table.key} and ${this.#condition([other], 0)}`;
      }
      default:
    }
    return change === null
      ? `delete from visits where at = ${id()}`
      : `update ${table.name} t set ${change} where ${this.#condition([one], 1)}${returning}`;
  }
}

const TEXTS = ['apple', 'pear', 'melon', 'ähre', "o''clock", 'grape', 'fig'];
