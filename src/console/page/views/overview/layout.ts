/** Where the boxes and wires of the picture are. Pure. */

/** More columns wrap. */
export const MOST_COLUMNS = 4;

export interface Cell {
  row: number;
  column: number;
}

/** The neighbours of one host in one row. */
export interface Box<Item> {
  host: string;
  column: number;
  items: Item[];
}

/**
 * Gives each item a column, and those of a host a common box. The order of `hosts` decides, so that
 * nothing moves when roles change.
 */
export function arrange<Item extends { host: string }>(
  items: readonly Item[],
  hosts: readonly string[],
): Box<Item>[][] {
  const order = [...new Set([...hosts, ...items.map(({ host }) => host)])];
  const sorted = items.toSorted((a, b) => order.indexOf(a.host) - order.indexOf(b.host));
  const rows: Box<Item>[][] = [];
  for (const [at, item] of sorted.entries()) {
    const column = at % MOST_COLUMNS;
    if (column === 0) rows.push([]);
    const row = rows.at(-1)!;
    if (row.at(-1)?.host !== item.host) row.push({ host: item.host, column, items: [] });
    row.at(-1)!.items.push(item);
  }
  return rows;
}

/**
 * `write` and `read` lead from an endpoint, in row 0, down to a member. `stream` leads from below
 * one member to below another, and `replay` from a member's disk.
 */
export interface Wire {
  kind: 'write' | 'read' | 'stream' | 'replay';
  from: Cell;
  to: Cell;
  /** Asynchronous, or waiting. */
  broken: boolean;
}

/** A share of a row's width or height, and pixels in addition. */
export type Length = readonly [share: number, px: number];

/** A straight piece of a wire. It is drawn relative to its row, and may reach into the next. */
export interface Piece {
  row: number;
  wire: Wire;
  shape: 'across' | 'along' | 'head-down' | 'head-up';
  x: Length;
  y: Length;
  /** To the right or downwards. */
  length: Length;
}

/** The heights of the bands above and below the boxes of a row, and of its disks, in pixels. */
export interface Bands {
  above: number;
  below: number;
  disks: number;
}

const ABOVE = 52;
const DISKS = 40;
const FIRST_LANE = 26;
const LANE = 8;
const HEAD = 8;

const isClient = ({ kind }: Wire): boolean => kind === 'write' || kind === 'read';
const keyOf = ({ from }: Wire): number => from.row * MOST_COLUMNS + from.column;

/** Each upstream has a lane of its own. Wires between rows run down the left margin. */
export function route(
  wires: readonly Wire[],
  columns: number,
  withDisks: boolean,
): { bands: Bands; pieces: Piece[] } {
  const lanes = [...new Set(wires.filter((wire) => !isClient(wire)).map(keyOf))];
  const bands = {
    above: ABOVE,
    below: FIRST_LANE + Math.max(0, lanes.length - 1) * LANE + 14,
    disks: withDisks ? DISKS : 0,
  };
  // Whole lines are drawn last, so that they cover broken ones on the same way.
  const pieces = wires
    .toSorted((a, b) => Number(b.broken) - Number(a.broken))
    .flatMap((wire) => piecesOf(wire, lanes.indexOf(keyOf(wire)), columns, bands));
  return { bands, pieces };
}

function piecesOf(wire: Wire, lane: number, columns: number, bands: Bands): Piece[] {
  const { kind, from, to } = wire;
  const base = -bands.disks - bands.below;
  // How the wire leaves and enters its columns, where it turns, and its distance from the left edge.
  const { out, into, start, turn, end, margin } = isClient(wire)
    ? {
        out: kind === 'write' ? -12 : 12,
        into: kind === 'write' ? -12 : 12,
        start: 0,
        turn: kind === 'write' ? 16 : 32,
        end: bands.above - HEAD,
        margin: kind === 'write' ? -2 : 3,
      }
    : {
        out: -36,
        into: -20,
        start: kind === 'replay' ? -bands.disks : base,
        turn: base + FIRST_LANE + lane * LANE,
        end: base + HEAD,
        margin: -7 - Math.min(lane, 3) * 4,
      };
  const edge = isClient(wire) ? 0 : 1;
  const xOf = ({ column }: Cell, px: number): Length => [(column + 0.5) / columns, px];
  const [x1, x2, left]: [Length, Length, Length] = [xOf(from, out), xOf(to, into), [0, margin]];
  const along = (row: number, x: Length, a: number, b: number): Piece => ({
    row,
    wire,
    shape: 'along',
    x,
    y: [edge, Math.min(a, b)],
    length: [0, Math.abs(a - b)],
  });
  const across = (row: number, ...ends: [Length, Length]): Piece => {
    const [a, b] = ends.sort((one, other) => one[0] - other[0] || one[1] - other[1]);
    return {
      row,
      wire,
      shape: 'across',
      x: a,
      y: [edge, turn],
      length: [b[0] - a[0], b[1] - a[1]],
    };
  };
  const top = Math.min(from.row, to.row);
  const trunk = Array.from({ length: Math.abs(from.row - to.row) }, (_, step): Piece => ({
    row: top + step + edge,
    wire,
    shape: 'along',
    x: left,
    y: [0, turn],
    length: [1, 0],
  }));
  return [
    along(from.row, x1, start, turn),
    ...(trunk.length === 0
      ? [across(to.row, x1, x2)]
      : [across(from.row, x1, left), ...trunk, across(to.row, left, x2)]),
    along(to.row, x2, turn, end),
    {
      row: to.row,
      wire,
      shape: edge ? 'head-up' : 'head-down',
      x: x2,
      y: [edge, end - edge * HEAD],
      length: [0, HEAD],
    },
  ];
}
