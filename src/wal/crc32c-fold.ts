/**
 * Shortens long data without changing their CRC-32C. A loop in WebAssembly processes 16 bytes at
 * once, which is five times as fast as lookup tables (S. Russell, "Chorba: A novel CRC32
 * implementation", 2024).
 *
 * The CRC polynomial divides x^209 + x^144 + x^54 + x^39 + x^14 + 1. Modulo 2, the square of a sum
 * is the sum of the squares, so the CRC polynomial also divides x^(209 * 32) + … + 1. A 32-bit word
 * can therefore be removed if it is added (XOR) to the words 65, 155, 170, 195 and 209 places after
 * it: the remainder does not change.
 */

const SHIFTS = [65, 155, 170, 195, 209] as const;
const [NEAREST, , , , FARTHEST] = SHIFTS;
const WORD = 4;
const VECTOR = 16;
/** The number of vectors that one iteration of the loop processes. */
const UNROLLED = 4;
const TURN = UNROLLED * VECTOR;

/**
 * The address of the data in the WebAssembly memory. The memory before this address contains the
 * words that precede the data, or zeros if there are none.
 */
const PIECE_AT = Math.ceil((FARTHEST * WORD) / VECTOR) * VECTOR;
const PAGE = 65_536;
/** The number of words after the end of the loop to which removed words must still be added. */
const BEHIND = FARTHEST - NEAREST;
/** The maximum number of bytes that the loop leaves unprocessed. */
const LEFT_BYTES = BEHIND * WORD + TURN;

/**
 * The minimum and maximum length of a piece in bytes. Lookup tables are faster for shorter data.
 */
export const FOLD_BYTES = { least: 2048, most: PAGE };

/** Processes the words from `from` to `end`, which are byte offsets within the data. */
type Loop = (from: number, end: number) => void;
interface Machine {
  loop: Loop;
  /** The whole memory, as bytes and as words. */
  all: Uint8Array;
  words: Int32Array;
}

/** The part of the WebAssembly API that is used here. @types/node does not declare it. */
interface Assembly {
  Module: new (bytes: Uint8Array) => object;
  Instance: new (module: object) => { exports: { loop: Loop; memory: { buffer: ArrayBuffer } } };
}
const { WebAssembly: assembly } = globalThis as unknown as { WebAssembly: Assembly };

let machine: Machine | null = null;

/**
 * Returns less than 1000 bytes whose CRC-32C, calculated from state 0, equals the CRC-32C of
 * `piece`, calculated from `state`. The returned bytes are valid until the next call. This requires
 * a little-endian platform, as are all platforms that pgorbit supports.
 */
export function fold(state: number, piece: Uint8Array): Uint8Array {
  machine ??= makeMachine();
  machine.all.fill(0, 0, PIECE_AT);
  machine.all.set(piece, PIECE_AT);
  machine.words[PIECE_AT / WORD]! ^= state;
  const looped = loopOver(machine, piece.length);
  return restOf(machine, looped, piece.length);
}

/**
 * Does the same as `fold` for data that arrive in pieces. The unprocessed end of each piece is kept
 * and put before the next piece, so that lookup tables are needed only for the end of the data.
 */
export class Folding {
  /**
   * The PIECE_AT bytes before the unprocessed bytes, then the unprocessed bytes (at most
   * LEFT_BYTES).
   */
  readonly #open = new Uint8Array(PIECE_AT + LEFT_BYTES);
  #left: number;

  /** @param first bytes that are put before the data */
  constructor(first: Uint8Array) {
    this.#open.set(first, PIECE_AT);
    this.#left = first.length;
  }

  update(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length; at += FOLD_BYTES.most) {
      this.#update(
        bytes.length <= FOLD_BYTES.most ? bytes : bytes.subarray(at, at + FOLD_BYTES.most),
      );
    }
  }

  /**
   * Returns less than 1000 bytes whose CRC-32C, calculated from state 0, equals the CRC-32C of all
   * data so far. The returned bytes are valid until the next call.
   */
  rest(): Uint8Array {
    machine ??= makeMachine();
    machine.all.set(this.#open);
    return restOf(machine, 0, this.#left);
  }

  #update(piece: Uint8Array): void {
    machine ??= makeMachine();
    const { all } = machine;
    all.set(this.#open);
    all.set(piece, PIECE_AT + this.#left);
    const length = this.#left + piece.length;
    const looped = loopOver(machine, length);
    this.#open.set(all.subarray(looped, PIECE_AT + length));
    this.#left = length - looped;
  }
}

/**
 * Runs the loop over the words that can be removed: all words to which they are added must lie
 * within the `length` bytes. Returns the number of bytes that were processed.
 */
function loopOver({ loop }: Machine, length: number): number {
  const end = length - BEHIND * WORD;
  if (end < TURN) return 0;
  const looped = end - (end % TURN);
  loop(0, looped);
  return looped;
}

/** Returns the rest of `length` bytes after the loop has processed the first `looped` bytes. */
function restOf({ all, words }: Machine, looped: number, length: number): Uint8Array {
  const first = (PIECE_AT + looped) / WORD;
  for (const shift of SHIFTS) {
    for (let at = first; at < first + shift - NEAREST; at++) words[at]! ^= words[at - shift]!;
  }
  return all.subarray(PIECE_AT + looped - NEAREST * WORD, PIECE_AT + length);
}

function makeMachine(): Machine {
  const {
    loop,
    memory: { buffer },
  } = new assembly.Instance(new assembly.Module(assemble())).exports;
  return { loop, all: new Uint8Array(buffer), words: new Int32Array(buffer) };
}

/** The WebAssembly module in binary format: one memory, and the function of type Loop. */
function assemble(): Uint8Array {
  const i32 = 0x7f;
  const [get0, get1, tee0] = [
    [0x20, 0],
    [0x20, 1],
    [0x22, 0],
  ];
  const load = (offset: number): number[] => [...get0, 0xfd, 0x00, 0, ...leb(offset)];
  const store = (offset: number): number[] => [0xfd, 0x0b, 0, ...leb(offset)];
  const xor = [0xfd, 0x51];
  const turn = Array.from({ length: UNROLLED }, (_, n) => PIECE_AT + n * VECTOR).flatMap((at) => [
    ...get0,
    ...load(at),
    ...SHIFTS.flatMap((shift) => [...load(at - shift * WORD), ...xor]),
    ...store(at),
  ]);
  // loop { turn; from += TURN; if (from < end) again }
  const code = [
    0x03,
    0x40,
    ...turn,
    ...get0,
    0x41,
    ...leb(TURN, true),
    0x6a,
    ...tee0,
    ...get1,
    0x49,
    0x0d,
    0,
    0x0b,
    0x0b,
  ];
  return Uint8Array.from([
    ...Buffer.from('\0asm\x01\0\0\0'), // the magic number and version 1
    ...section(1, [[0x60, ...list([[i32], [i32]]), ...list([])]]),
    ...section(3, [[0]]),
    ...section(5, [[0, ...leb(Math.ceil((PIECE_AT + LEFT_BYTES + FOLD_BYTES.most) / PAGE))]]),
    ...section(7, [
      [...name('memory'), 2, 0],
      [...name('loop'), 0, 0],
    ]),
    ...section(10, [sized([0, ...code])]),
  ]);
}

/**
 * Encodes a number in LEB128. In a signed number, bit 6 of the last byte is the sign, so a positive
 * number may need an additional byte.
 */
function leb(value: number, signed = false): number[] {
  const low = value & 0x7f;
  const rest = value >>> 7;
  return rest > 0 || (signed && low >= 0x40) ? [low | 0x80, ...leb(rest, signed)] : [low];
}
const sized = (bytes: readonly number[]): number[] => [...leb(bytes.length), ...bytes];
const list = (items: readonly (readonly number[])[]): number[] => [
  ...leb(items.length),
  ...items.flat(),
];
const section = (id: number, items: readonly (readonly number[])[]): number[] => [
  id,
  ...sized(list(items)),
];
const name = (text: string): number[] => sized([...Buffer.from(text)]);
