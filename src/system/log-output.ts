/** Writes the lines of a log. No failure to write ends the process, or keeps it from ending. */
import { write, writeSync } from './paths/fs.ts';

/** Further lines are dropped while this many bytes wait for the disk. */
const WAITING_AT_MOST = 4 * 1024 * 1024;
const RETRY_MS = 250;

/** @throws if a part could not be written */
export function writeFully(fd: number, text: string | Buffer): void {
  const bytes = Buffer.from(text);
  for (let at = 0; at < bytes.length;) at += writeSync(fd, bytes, at);
}

export function writeOrDrop(fd: number, text: string | Buffer): void {
  try {
    writeFully(fd, text);
  } catch {
    // There is no other place to report to.
  }
}

/** Never waits for the disk. Lines that could not be written are tried again, last at the exit. */
export class BackgroundOutput {
  readonly #fd: number;
  #waiting: Buffer[] = [];
  #bytes = 0;

  constructor(fd: number) {
    this.#fd = fd;
    process.once('exit', () => writeOrDrop(fd, Buffer.concat(this.#waiting)));
  }

  write(line: string): void {
    if (this.#bytes >= WAITING_AT_MOST) return;
    const isIdle = this.#bytes === 0;
    const bytes = Buffer.from(line);
    this.#waiting.push(bytes);
    this.#bytes += bytes.length;
    // A line that is directly followed by the exit is written there.
    if (isIdle) queueMicrotask(() => this.#flush());
  }

  #flush(): void {
    const bytes = Buffer.concat(this.#waiting);
    this.#waiting = [];
    write(this.#fd, bytes, (error, count) => {
      const written = error === null ? count : 0;
      this.#bytes -= written;
      if (written < bytes.length) this.#waiting.unshift(bytes.subarray(written));
      if (error !== null) setTimeout(() => this.#flush(), RETRY_MS).unref();
      else if (this.#bytes > 0) this.#flush();
    });
  }
}
