/**
 * Buffers data that wait to be written in large reusable blocks of memory (slabs), because new
 * memory costs page faults and garbage collection. Within a slab, the data of one file are
 * contiguous and have the same page alignment as in the file, so the kernel can copy whole pages.
 */

const SLAB_BYTES = 512 * 1024;
const PAGE_BYTES = 4096;
/** How many free slabs are kept. A writer's backlog does not need more. */
const MOST_FREE = 48;

interface Slab {
  memory: Buffer;
  /** Bytes in use. The next piece is placed after them. */
  used: number;
  /** Bytes that have not been released yet. */
  held: number;
}

export class Slabs {
  readonly #free: Slab[] = [];
  readonly #byMemory = new Map<ArrayBufferLike, Slab>();
  #current = this.#add();

  /** Aligns the next copy to the start of a page. */
  beginPage(): void {
    this.#current.used = Math.min(
      SLAB_BYTES,
      Math.ceil(this.#current.used / PAGE_BYTES) * PAGE_BYTES,
    );
  }

  /**
   * Copies `bytes`, or as many of them as fit, and returns the memory that holds them until it is
   * released. If `behind` is the result of the previous call and its slab has space left, the
   * result is `behind` extended by the new bytes.
   */
  copy(bytes: Uint8Array, behind: Buffer | undefined): Buffer {
    const goesOn =
      behind?.buffer === this.#current.memory.buffer && this.#current.used < SLAB_BYTES;
    const { memory, used } = this.#room();
    const length = Math.min(bytes.length, memory.length - used);
    memory.set(length === bytes.length ? bytes : bytes.subarray(0, length), used);
    this.#current.used += length;
    this.#current.held += length;
    return memory.subarray(goesOn ? behind.byteOffset - memory.byteOffset : used, used + length);
  }

  release(piece: Buffer): void {
    const slab = this.#byMemory.get(piece.buffer)!;
    slab.held -= piece.length;
    this.#recycle(slab);
  }

  #room(): Slab {
    if (this.#current.used === SLAB_BYTES) {
      const full = this.#current;
      this.#current = this.#free.pop() ?? this.#add();
      this.#recycle(full);
    }
    return this.#current;
  }

  #recycle(slab: Slab): void {
    if (slab.held > 0 || slab === this.#current) return;
    slab.used = 0;
    if (this.#free.length < MOST_FREE) this.#free.push(slab);
    else this.#byMemory.delete(slab.memory.buffer);
  }

  #add(): Slab {
    const slab = { memory: Buffer.allocUnsafeSlow(SLAB_BYTES), used: 0, held: 0 };
    this.#byMemory.set(slab.memory.buffer, slab);
    return slab;
  }
}
