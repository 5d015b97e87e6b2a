/** The disk of a machine: ext4 in an image file, on a loop device. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { mkdir, open, rm, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { sleep } from '../../src/system/lifecycle.ts';
import { mustRun, runProgram, type Ended } from '../../test/support/program.ts';

const RELEASE_MS = 30_000;

export class Disk {
  /** Where the disk is mounted outside of its machine. */
  readonly path: string;
  readonly #image: string;

  constructor(folder: string) {
    this.path = join(folder, 'disk');
    this.#image = join(folder, 'disk.img');
  }

  /** @param size as truncate(1) takes it */
  async format(size: string): Promise<void> {
    await rm(this.#image, { force: true });
    await mustRun('truncate', ['--size', size, this.#image]);
    await mustRun('mkfs.ext4', ['-q', '-m0', '-b4096', '-Elazy_journal_init', this.#image]);
  }

  async mount(): Promise<void> {
    await mkdir(this.path, { recursive: true });
    // What has reached the image survives a power cut of the machine. Barriers would only make this
    // computer flush its own disk.
    await mustRun('mount', ['-o', 'loop,nobarrier,noinit_itable', this.#image, this.path]);
  }

  /**
   * Makes every write wait until thaw().
   * @returns false if the file system was frozen already
   */
  async freeze(): Promise<boolean> {
    const ended = await this.#onOwn('fsfreeze', '--freeze');
    if (ended === null) throw new Error(`${this.#image} is not mounted at ${this.path}`);
    if (ended.code !== 0 && !ended.stderr.includes('busy')) throw new Error(ended.stderr);
    return ended.code === 0;
  }

  /** Does nothing unless the file system is frozen. */
  async thaw(): Promise<void> {
    await this.#onOwn('fsfreeze', '--unfreeze');
  }

  /** Drops everything that was not flushed, and fails all further access. */
  async shutDown(): Promise<void> {
    const ended = await this.#onOwn('xfs_io', '-x', '-c', 'shutdown');
    await this.thaw();
    if (ended !== null && ended.code !== 0) throw new Error(`xfs_io failed: ${ended.stderr}`);
  }

  /** Waits until the loop device is free, since another mount would get the same file system. */
  async unmount(): Promise<void> {
    if (existsSync(this.path)) {
      await runProgram('umount', ['--lazy', this.path]);
      // This also unmounts the copies that other mount namespaces have inherited.
      await rmdir(this.path);
    }
    const end = performance.now() + RELEASE_MS;
    while (readdirSync('/sys/block').some((name) => this.#backs(`/sys/block/${name}`))) {
      if (performance.now() > end) throw new Error(`a file on ${this.#image} is still open`);
      await sleep(20);
    }
  }

  /** Copies the image, which must be frozen or not mounted. */
  async save(name: string): Promise<void> {
    await mustRun('cp', ['--sparse=auto', this.#image, this.#snapshot(name)]);
  }

  /** Replaces the image, which must not be mounted. */
  async restore(name: string): Promise<void> {
    await mustRun('cp', ['--remove-destination', this.#snapshot(name), this.#image]);
  }

  #snapshot(name: string): string {
    if (!/^[\w-]+$/.test(name)) throw new Error(`"${name}" is not a valid name for a snapshot`);
    return `${this.#image}.${name}`;
  }

  /**
   * Runs a program on the file system at `path` if that is the one in the image, and returns null
   * otherwise. An empty mount point belongs to this computer's own file system, which must never be
   * frozen or shut down. The program gets the very descriptor that was examined.
   */
  async #onOwn(program: string, ...args: string[]): Promise<Ended | null> {
    const folder = await open(this.path).catch(() => null);
    if (folder === null) return null;
    try {
      const { dev } = await folder.stat();
      // See makedev(3).
      const [major, minor] = [(dev >>> 8) & 0xfff, (dev & 0xff) | ((dev >>> 12) & 0xfff00)];
      if (!this.#backs(`/sys/dev/block/${major}:${minor}`)) return null;
      return await runProgram(program, [...args, `/proc/${process.pid}/fd/${folder.fd}`], {
        env: { PATH: process.env['PATH'] },
      });
    } finally {
      await folder.close();
    }
  }

  /** Whether the image is behind the block device with this folder in sysfs. */
  #backs(device: string): boolean {
    try {
      return readFileSync(join(device, 'loop', 'backing_file'), 'utf8').trimEnd() === this.#image;
    } catch {
      return false; // It is not a loop device, or not in use.
    }
  }
}
