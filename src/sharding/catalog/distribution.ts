/**
 * How the rows of a table are distributed over the datanodes. nodeOf() finds the datanode of a
 * value. placeExpression() returns SQL that does the same, to distribute many rows at once.
 */

/** The methods of Postgres-XC's DISTRIBUTE BY. `replication` puts every row on every datanode. */
export type Method = 'hash' | 'modulo' | 'roundrobin' | 'replication';
/** Types among which equal values have equal hashes, like PostgreSQL's hash operator families. */
export type KeyFamily = 'integer' | 'text' | 'uuid';

export interface Distribution {
  method: Method;
  /** The distribution column and the family of its type, for `hash` and `modulo`. */
  column: string | null;
  family: KeyFamily | null;
  /** The maximum length of a `varchar` column. PostgreSQL removes blanks that exceed it. */
  length?: number;
  /** The names of the datanodes. Their order matters. */
  nodes: readonly string[];
  /** With Citus, each shard has a range of signed hash values. They are in ascending order. */
  shards?: readonly { from: number; node: string }[];
}

const FAMILIES: Record<string, KeyFamily | undefined> = {
  smallint: 'integer',
  integer: 'integer',
  bigint: 'integer',
  text: 'text',
  'character varying': 'text',
  uuid: 'uuid',
};

/**
 * @param type as format_type() prints it, such as `character varying(20)`
 * @returns null if a column of this type can't be a distribution column
 */
export const familyOf = (type: string): KeyFamily | null =>
  FAMILIES[type.replace(/\(\d+\)$/, '')] ?? null;

/** Returns the datanodes that together have each row of the table once. */
export const nodesWithAllRows = ({ method, nodes }: Distribution): readonly string[] =>
  method === 'replication' ? nodes.slice(0, 1) : nodes;

/** Whether rows of both tables with equal keys are on the same datanode. */
export const areColocated = (a: Distribution, b: Distribution): boolean =>
  a.column !== null &&
  a.method === b.method &&
  a.family === b.family &&
  a.nodes.length === b.nodes.length &&
  a.nodes.every((node, i) => node === b.nodes[i]);

/**
 * Returns the datanode of the rows with this key, or null if the key is not a valid value of the
 * column, such as `1.5` for an integer.
 * @param key the value of the distribution column as text; null for NULL
 */
export function nodeOf(distribution: Distribution, key: string | null): string | null {
  const { method, family, nodes, length = Infinity } = distribution;
  if (key === null) return nodes[0]!;
  if (family === 'integer') {
    if (!INTEGER.test(key)) return null;
    if (method === 'modulo') return nodes[Math.abs(Number(BigInt(key) % BigInt(nodes.length)))]!;
    const value = Number(key);
    return nodeOfHash(
      distribution,
      value === (value | 0) ? hashInt4(value) : hashInt8(BigInt(key)),
    );
  }
  if (family === 'uuid') {
    const digits = key.replaceAll(/[-{}]/g, '');
    return UUID.test(digits)
      ? nodeOfHash(distribution, hashBytes(Buffer.from(digits, 'hex')))
      : null;
  }
  // Citus accepts further types, whose hash functions the coordinator does not have.
  if (family === null) return null;
  const stored = key.length > length ? [...key].slice(0, length).join('') : key;
  return nodeOfHash(distribution, hashBytes(Buffer.from(stored)));
}

/** Returns the same text for all spellings of a valid key. Different keys may share one, too. */
export function keyText({ family, length }: Distribution, key: string): string {
  if (family === 'integer') return String(Number(key));
  if (family === 'uuid') return key.replaceAll(/[-{}]/g, '').toLowerCase();
  return (length === undefined ? key : [...key].slice(0, length).join('')).trimEnd();
}

const nodeOfHash = ({ nodes, shards }: Distribution, hash: number): string =>
  shards?.findLast(({ from }) => from <= (hash | 0))?.node ?? nodes[hash % nodes.length]!;

/** Returns the index in `nodes` for a key that is an integer of 32 bits. */
export const placeOfInteger = ({ method, nodes }: Distribution, key: number): number =>
  (method === 'modulo' ? Math.abs(key) : hashInt4(key)) % nodes.length;

const INTEGER = /^\s*[+-]?\d+\s*$/;
const UUID = /^[\da-f]{32}$/i;

/** Returns an SQL expression for the index of a row's datanode in `nodes`. */
export function placeExpression({ method, family, nodes }: Distribution, column: string): string {
  const count = nodes.length;
  if (method === 'modulo')
    return `coalesce(pg_catalog.abs(pg_catalog.mod(${column}::pg_catalog.int8, ${count})), 0)`;
  const hash = {
    integer: `pg_catalog.hashint8(${column}::pg_catalog.int8)`,
    text: hashOfUtf8(`${column}::pg_catalog.text`),
    uuid: `pg_catalog.uuid_hash(${column})`,
  }[family!];
  return `coalesce(pg_catalog.mod(${hash}::pg_catalog.int8 operator(pg_catalog.&) 4294967295, ${count}), 0)`;
}

/**
 * nodeOf() hashes a text in UTF-8, but hashtext() in the database's encoding. SQL can reach the hash of
 * a bytea only through hash_array(), which adds 31 to that of a single element.
 */
const hashOfUtf8 = (text: string): string =>
  `(case when pg_catalog.getdatabaseencoding() operator(pg_catalog.=) any ('{UTF8,SQL_ASCII}') or ${text} is null then pg_catalog.hashtext(${text})` +
  ` else pg_catalog.hash_array(array[pg_catalog.convert_to(${text}, 'UTF8')])::pg_catalog.int8 operator(pg_catalog.-) 31 end)`;

// ---------------------------------------------------------------- PostgreSQL's common/hashfn.c

const START = 0x9e3779b9 + 3_923_095;
const rotate = (x: number, by: number): number => (x << by) | (x >>> (32 - by));

/** The macro final(a, b, c). */
function finish(a: number, b: number, c: number): number {
  c = (c ^ b) - rotate(b, 14);
  a = (a ^ c) - rotate(c, 11);
  b = (b ^ a) - rotate(a, 25);
  c = (c ^ b) - rotate(b, 16);
  a = (a ^ c) - rotate(c, 4);
  b = (b ^ a) - rotate(a, 14);
  return ((c ^ b) - rotate(b, 24)) >>> 0;
}

function hashInt4(value: number): number {
  const start = (START + 4) | 0;
  return finish((start + value) | 0, start, start);
}

/** hashint8(), which equals hashint4() and hashint2() for values that these types have. */
function hashInt8(value: bigint): number {
  const low = Number(value & 0xffff_ffffn);
  const high = Number((value >> 32n) & 0xffff_ffffn);
  return hashInt4(low ^ (value >= 0n ? high : ~high));
}

/** hash_bytes(), on a machine with little-endian integers. */
function hashBytes(bytes: Buffer): number {
  const start = (START + bytes.length) | 0;
  let [a, b, c] = [start, start, start];
  let at = 0;
  for (; bytes.length - at >= 12; at += 12) {
    a = (a + bytes.readInt32LE(at)) | 0;
    b = (b + bytes.readInt32LE(at + 4)) | 0;
    c = (c + bytes.readInt32LE(at + 8)) | 0;
    // The macro mix(a, b, c).
    a = (a - c) ^ rotate(c, 4);
    c = (c + b) | 0;
    b = (b - a) ^ rotate(a, 6);
    a = (a + c) | 0;
    c = (c - b) ^ rotate(b, 8);
    b = (b + a) | 0;
    a = (a - c) ^ rotate(c, 16);
    c = (c + b) | 0;
    b = (b - a) ^ rotate(a, 19);
    a = (a + c) | 0;
    c = (c - b) ^ rotate(b, 4);
    b = (b + a) | 0;
  }
  const rest = Buffer.alloc(12);
  // The lowest byte of c is reserved for the length.
  bytes.copy(rest, 0, at, Math.min(at + 8, bytes.length));
  if (bytes.length > at + 8) bytes.copy(rest, 9, at + 8);
  return finish(
    (a + rest.readInt32LE(0)) | 0,
    (b + rest.readInt32LE(4)) | 0,
    (c + rest.readInt32LE(8)) | 0,
  );
}
