/**
 * One preparation of a statement by a Parse message. The text alone does not say what a statement
 * means: the server also fixes the types of its parameters and of its result.
 */
import { message } from '../../wire/buffer.ts';
import { NOTHING, typesAt } from './requests.ts';
import type { Traits } from '../sql/traits.ts';

const HEAD = 5;
let preparations = 0;

/** Copies the bytes, so that the receive buffer can be freed. */
export const keep = (bytes: Buffer): Buffer => Buffer.from(new Uint8Array(bytes).buffer);

export class Prepared {
  /** The client's message. Of a very long one, only the part up to the end of the name. */
  readonly parse: Buffer;
  readonly traits: Traits;
  /** The values of the settings by which the server has read the constants in the text, if known. */
  settings: string | null = null;
  /** False once other settings may give the text another meaning, such as search_path. */
  isShareable = true;
  /** The payload of ParameterDescription; null if unknown. */
  types: Buffer | null = null;
  /** The payload of RowDescription, which is empty for NoData; null if unknown. */
  rows: Buffer | null = null;
  /** The session's statement for which the router has made this preparation. */
  restores: Prepared | null = null;
  readonly #number = (preparations += 1);
  #rowType: string | null = null;
  #meaning: string | null = null;

  constructor(parse: Buffer, traits: Traits) {
    this.parse = parse;
    this.traits = traits;
  }

  /** The name as the client wrote it, with its terminating zero byte. */
  get name(): Buffer {
    return this.parse.subarray(HEAD, this.parse.indexOf(0, HEAD) + 1);
  }

  get text(): string {
    return this.parse.toString('utf8', this.parse.indexOf(0, HEAD) + 1, typesAt(this.parse, 0) - 1);
  }

  /** Whether parseAgain() is possible. */
  get isRestorable(): boolean {
    return this.parse.length === 1 + this.parse.readInt32BE(1);
  }

  /** Whether another preparation may have a result that the client would misread. */
  get needsCheck(): boolean {
    if (this.rows === null || this.traits.borrowsRows) return false;
    // Among the statements without a result, only CALL can get one.
    return this.rows.length > 0 || this.traits.steps[0] === 'other';
  }

  /** Whether constants in the text may have other values under these settings than they had. */
  isReadOtherwise(settings: string): boolean {
    if (this.settings === null || this.settings === settings) return false;
    const hasConstants = this.parse.includes("'") || this.parse.includes('$$');
    return hasConstants && this.traits.steps[0] === 'work';
  }

  /** A Parse message that leaves no parameter type to be inferred anew. */
  parseAgain(): Buffer {
    if (this.types === null) return this.parse;
    return message('P', this.parse.subarray(HEAD, typesAt(this.parse, 0)), this.types);
  }

  /** What PostgreSQL forbids to change: the names, types and type modifiers of the columns. */
  get rowType(): string {
    if (this.#rowType !== null) return this.#rowType;
    const columns: Buffer[] = [];
    for (let rest = this.rows?.subarray(2) ?? NOTHING; rest.length > 0;) {
      // After the name: table (4 bytes), column (2), type (4), size (2), modifier (4), format (2).
      const table = rest.indexOf(0) + 1;
      columns.push(rest.subarray(0, table), rest.subarray(table + 6, table + 16));
      rest = rest.subarray(table + 18);
    }
    return (this.#rowType = Buffer.concat(columns).toString('latin1'));
  }

  /**
   * Whether this preparation is as good as a new one of `wanted`, whichever session has made it. An
   * older one never is: it may rest on definitions that had already changed when `wanted` was made.
   */
  standsFor(wanted: Prepared): boolean {
    if (this.#number < wanted.#number) return false;
    const meaning = this.#described();
    return meaning !== null && meaning === wanted.#described() && this.parse.equals(wanted.parse);
  }

  #described(): string | null {
    if (!this.isShareable) return null;
    if (this.settings === null || this.types === null || this.rows === null) return null;
    if (!this.isRestorable) return null;
    return (this.#meaning ??= [this.settings, this.types.toString('hex'), this.rowType].join('\0'));
  }
}
