/** Collects bytes outside the JavaScript heap, which is small in an agent. */
export class GrowingBuffer {
  #memory: Buffer;
  #length = 0;

  /** @param expected may be generous, because the kernel provides memory only when it is used. */
  constructor(expected = 65_536) {
    this.#memory = Buffer.allocUnsafeSlow(expected);
  }

  get length(): number {
    return this.#length;
  }

  /** Valid until something is added. */
  get bytes(): Buffer {
    return this.#memory.subarray(0, this.#length);
  }

  add(bytes: Uint8Array): void {
    const at = this.#extend(bytes.length);
    this.#memory.set(bytes, at);
  }

  addText(text: string, encoding: 'latin1' | 'utf8'): void {
    const at = this.#extend(Buffer.byteLength(text, encoding));
    this.#memory.write(text, at, encoding);
  }

  /** Adds an unsigned number of up to 6 bytes, little-endian. */
  addNumber(value: number, bytes: number): void {
    const at = this.#extend(bytes);
    this.#memory.writeUIntLE(value, at, bytes);
  }

  #extend(count: number): number {
    const at = this.#length;
    this.#length += count;
    if (this.#length > this.#memory.length) {
      const larger = Buffer.allocUnsafeSlow(2 * this.#length);
      this.#memory.copy(larger, 0, 0, at);
      this.#memory = larger;
    }
    return at;
  }
}
