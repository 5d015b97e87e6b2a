/**
 * Gives archived WAL to a PostgreSQL server in recovery. Its restore_command is a script that
 * requests a segment by creating a file in a folder, and waits for this process to answer. So the
 * archive may be in any store, PostgreSQL's user needs no access to it, every segment is checked
 * before it is replayed, and only one at a time takes up disk space. The next ones are fetched
 * meanwhile.
 */
import { join } from 'node:path';
import { chmod, chown, mkdir, readdir, rename, unlink, writeFile } from '../../system/paths/fs.ts';
import { removeTree } from '../../system/files.ts';
import { reach } from '../../system/reach.ts';
import type { SegmentEdit } from '../../engine/tablespaces.ts';
import type { OsUser } from '../../system/os-user.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { Lifecycle } from '../../system/lifecycle.ts';
import { PARTIAL } from '../archive/writer.ts';
import type { SystemFolder } from '../repository.ts';
import { checkSegment } from '../verify.ts';
import { LONG_HEADER, decodePageHeader, versionOfMagic } from '../../wal/page.ts';
import { isSegmentSize } from '../../system/lsn.ts';

/**
 * The script for restore_command. Exit status 1 means that the file does not exist. A status above
 * 125 aborts recovery ("restore_command" in the documentation); the script uses such a status if
 * this process has exited or has found damage.
 */
const scriptOf = (pid: number): string => `#!/bin/sh
# Called by PostgreSQL as restore_command: $1 is the file it looks for, $2 where it wants it.
cd_to=$(dirname "$0")
: > "$cd_to/ask/$1" || exit 255
while :; do
  if [ -e "$cd_to/give/$1" ]; then mv "$cd_to/give/$1" "$2" && exit 0; exit 255; fi
  if [ -e "$cd_to/none/$1" ]; then rm -f "$cd_to/none/$1"; exit 1; fi
  if [ -e "$cd_to/end" ] || ! [ -d /proc/${pid} ]; then exit 255; fi
  sleep 0.01
done
`;

const POLL_MS = 5;
/** How much WAL is fetched before the server asks for it. */
const AHEAD_BYTES = 64 * 1024 * 1024;
const FILE = /^[0-9A-F]{8}(\.history|[0-9A-F]{16}(\.[0-9A-F]{8}\.backup)?)$/;

export interface ExchangeOptions {
  /**
   * The folder to create for requests and answers. It must be on the file system of the data
   * directory, because files are handed over by a rename.
   */
  dir: string;
  system: SystemFolder;
  /** The complete segments that the server is expected to ask for, in order. */
  expected: readonly string[];
  owner: OsUser | null;
  /** Called after each segment with the number of segments that were handed over so far. */
  onSegment: (count: number) => void;
  /** Called with the name of each file that is damaged, also if the server never asks for it. */
  onDamage?: ((name: string) => void) | undefined;
}

export class WalExchange {
  readonly #options: ExchangeOptions;
  readonly #life: Lifecycle;
  readonly #edits: SegmentEdit[] = [];
  /**
   * The answers for files that were missing or incomplete. A second replay must get the same ones,
   * or it could pass its target with WAL that was archived after the first.
   */
  readonly #unfinished = new Map<string, Buffer | null>();
  #ahead = new Map<string, Promise<Buffer | null>>();
  /** The index in `expected` of the segment that was handed over last. */
  #at = 0;
  #segments = 0;
  #failure: unknown = null;

  private constructor(options: ExchangeOptions) {
    this.#options = options;
    this.#life = new Lifecycle((error) => {
      this.#failure ??= error;
    });
  }

  static async open(options: ExchangeOptions): Promise<WalExchange> {
    const { dir, owner } = options;
    await mkdir(dir, { mode: 0o755 });
    for (const folder of ['ask', 'give', 'none'].map((name) => join(dir, name))) {
      await mkdir(folder, { mode: 0o700 });
      if (owner !== null) await chown(folder, owner.uid, owner.gid);
    }
    const script = join(dir, 'fetch.sh');
    await writeFile(script, scriptOf(process.pid));
    await chmod(script, 0o755);
    const exchange = new WalExchange(options);
    exchange.#life.every(POLL_MS, 'handing over WAL', () => exchange.#answer());
    return exchange;
  }

  /** The value of restore_command. It names the shell, because the folder may be mounted noexec. */
  async command(): Promise<string> {
    const dir = await reach(this.#options.dir, this.#options.owner);
    return `sh '${join(dir, 'fetch.sh').replaceAll("'", "'\\''").replaceAll('%', '%%')}' "%f" "%p"`;
  }

  /**
   * The error that prevented a file from being handed over: damage, or a store that can't be read.
   * Null if there was none.
   */
  get failure(): unknown {
    return this.#failure;
  }

  /** Lets the next replay have the WAL that was archived since the last one. */
  forgetEnd(): void {
    this.#unfinished.clear();
  }

  /** Applies these edits to the segments that are handed over from now on. */
  change(edits: readonly SegmentEdit[]): void {
    this.#edits.push(...edits);
  }

  async close(): Promise<void> {
    await this.#life.stop();
    await removeTree(this.#options.dir);
  }

  async #answer(): Promise<void> {
    const { dir } = this.#options;
    for (const name of await readdir(join(dir, 'ask'))) {
      try {
        await unlink(join(dir, 'ask', name));
        if (this.#failure === null) await this.#hand(name);
      } catch (error) {
        this.#failure ??= error;
      }
      if (this.#failure !== null) await writeFile(join(dir, 'end'), '', { mode: 0o644 });
    }
  }

  async #hand(name: string): Promise<void> {
    const { dir, owner } = this.#options;
    const content = FILE.test(name) ? await (this.#ahead.get(name) ?? this.#find(name)) : null;
    if (content !== null && name.length === 24) this.#fetchAfter(name, content.length);
    for (const { segment, offset, value } of this.#edits)
      if (segment === name && content !== null) content[offset] = value;
    // PostgreSQL's account could put symbolic links into `give` and `none`. The file is therefore
    // written outside these folders and then renamed, which does not follow a link.
    const aside = join(dir, 'answer.new');
    await writeFile(aside, content ?? '', { mode: 0o600 });
    if (owner !== null) await chown(aside, owner.uid, owner.gid);
    await rename(aside, join(dir, content === null ? 'none' : 'give', name));
    if (content !== null && name.length === 24) this.#options.onSegment(++this.#segments);
  }

  #fetchAfter(name: string, segmentSize: number): void {
    const { expected } = this.#options;
    const at = expected.indexOf(name, this.#at);
    this.#at = at < 0 ? expected.indexOf(name) : at;
    const count =
      this.#at < 0 ? 0 : Math.floor(AHEAD_BYTES / Math.max(segmentSize, AHEAD_BYTES / 8));
    const next = expected.slice(this.#at + 1, this.#at + 1 + count);
    this.#ahead = new Map(next.map((one) => [one, this.#ahead.get(one) ?? this.#find(one)]));
    // Damage matters only if the server asks for the segment.
    for (const found of this.#ahead.values()) found.catch(() => {});
  }

  async #find(name: string): Promise<Buffer | null> {
    return this.#read(name).catch((error: unknown) => {
      if (hasCode(error, 'backup-damaged')) this.#options.onDamage?.(name);
      throw error;
    });
  }

  async #read(name: string): Promise<Buffer | null> {
    const { system } = this.#options;
    const earlier = this.#unfinished.get(name);
    if (earlier !== undefined) return earlier;
    // An incomplete segment may be completed between the first two attempts, so the complete one is
    // tried again.
    for (const key of [name, `${name}${PARTIAL}`, name]) {
      const content = await system.wal(key);
      if (content === null) continue;
      const problem =
        key === name && name.length === 24 ? await checkSegment(system, name, content) : null;
      if (problem !== null)
        throw new PgorbitError('backup-damaged', problem, {
          hint: 'restore to a moment before it, or from another copy of the repository',
        });
      if (key === name) return content;
      this.#unfinished.set(name, filledUp(content));
      return this.#unfinished.get(name)!;
    }
    this.#unfinished.set(name, null);
    return null;
  }
}

/**
 * Pads an incomplete segment with zeros, because PostgreSQL accepts only segments of full size. The
 * size is read from the header of the first page. Pure.
 */
export function filledUp(written: Buffer): Buffer {
  if (written.length < LONG_HEADER) return written;
  const { magic, long } = decodePageHeader(written);
  if (
    versionOfMagic(magic) === null ||
    long === null ||
    !isSegmentSize(long.segmentSize) ||
    written.length >= long.segmentSize
  )
    return written;
  const whole = Buffer.alloc(long.segmentSize);
  written.copy(whole);
  return whole;
}
