/**
 * The durable state of a logger: the database system whose WAL it stores, the terms that it has
 * promised, and its slots. The state is one small file with a version and a checksum, which is
 * replaced atomically. If the file is damaged, the logger reports an error and never starts with an
 * empty state.
 */
import { rmSync, statSync, writeFileSync } from '../../system/paths/fs.ts';
import { PgorbitError, isFull } from '../../system/errors.ts';
import { crc32c } from '../crc32c.ts';
import { readTextSync, writeDurablySync } from '../../system/durable.ts';
import { LOGGER_STATE, type LoggerState } from '../../contract/logger.ts';
import { decodeText, refuseNewer } from '../../contract/format.ts';

/** The size of the reserve file. The state file and its directory entry need less space. */
const RESERVE_BYTES = 64 << 10;
const EMPTY: LoggerState = {
  systemIdentifier: null,
  segmentSize: 0,
  serverVersion: '',
  promisedTerm: 0,
  walTerm: 0,
  timeline: 0,
  floor: null,
  slots: {},
};

export class DurableState {
  readonly #file: string;
  #value: LoggerState;

  private constructor(file: string, value: LoggerState) {
    this.#file = file;
    this.#value = value;
  }

  /**
   * Reads the state file. If the file does not exist, the state is empty.
   * @throws PgorbitError `state-corrupt` if the file is damaged, `newer-release`
   */
  static open(file: string): DurableState {
    const text = readTextSync(file);
    return new DurableState(file, text === null ? EMPTY : decode(file, text));
  }

  get value(): Readonly<LoggerState> {
    return this.#value;
  }

  /**
   * Changes the state. The change is durable when this returns. If this throws, the state is
   * unchanged.
   */
  save(change: Partial<LoggerState>): void {
    const next = { ...this.#value, ...change };
    try {
      this.#write(next);
    } catch (error) {
      if (!isFull(error)) throw error;
      // The space of the reserve file lets the logger make a promise even if WAL has filled the
      // disk.
      rmSync(this.#reserve, { force: true });
      this.#write(next);
    }
    this.#value = next;
    this.#keepReserve();
  }

  get #reserve(): string {
    return `${this.#file}.reserve`;
  }

  /**
   * Creates the reserve file, whose space a later write can use if the disk is full. If there is no
   * space for the reserve file itself, none is created.
   */
  #keepReserve(): void {
    // A crash may have left it empty.
    if (statSync(this.#reserve, { throwIfNoEntry: false })?.size === RESERVE_BYTES) return;
    try {
      writeFileSync(this.#reserve, Buffer.alloc(RESERVE_BYTES), { flush: true });
    } catch (error) {
      rmSync(this.#reserve, { force: true });
      if (!isFull(error)) throw error;
    }
  }

  #write(next: LoggerState): void {
    const body = JSON.stringify(next);
    const text = `${LOGGER_STATE.version} ${crc32c(Buffer.from(body)).toString(16)} ${body}\n`;
    writeDurablySync(this.#file, text);
  }
}

function decode(file: string, text: string): LoggerState {
  const match = /^(\d+) ([0-9a-f]+) (\{.*\})\n$/s.exec(text);
  const hint = LOGGER_STATE.damaged?.hint;
  if (!match) throw new PgorbitError('state-corrupt', `${file} is not a logger's state`, { hint });
  refuseNewer(file, Number(match[1]), LOGGER_STATE.version);
  if (crc32c(Buffer.from(match[3]!)).toString(16) !== match[2])
    throw new PgorbitError('state-corrupt', `${file} is damaged: its checksum is wrong`, { hint });
  return decodeText(LOGGER_STATE, match[3]!, file);
}
