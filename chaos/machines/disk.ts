/** The disk of a machine: ext4 in an image file, on a loop device. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { mkdir, open, rm, rmdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { sleep } from '../../src/system/lifecycle.ts';
import { mustRun, runProgram, type Ended } from '../../test/support/program.ts';

const RELEASE_MS = 120_000;

/**
 * If the loop device $1 has the file $0, detaches it, and those of the further devices whose files
 * are on it. While a device is open, it can't be freed and given to somebody else.
 */
const DETACH = `exec 8<"/dev/$1"
[ "$(cat "/sys/block/$1/loop/backing_file")" = "$0" ] || exit
losetup --detach "/dev/$1"
number=$(cat "/sys/block/$1/dev")
shift
for name; do
  { [ $(losetup --noheadings --output BACK-MAJ:MIN "/dev/$name") = "$number" ] &&
    losetup --detach "/dev/$name"; } 9<"/dev/$name"
done`;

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
    // `mount -o loop` would examine all loop devices, and wait for those of a frozen machine.
    const device = (await mustRun('losetup', ['--find', '--show', this.#image])).stdout.trim();
    try {
      // What has reached the image survives a power cut of the machine. Barriers would only make
      // this computer flush its own disk.
      await mustRun('mount', [
        '-t',
        'ext4',
        '-o',
        'nobarrier,noinit_itable,errors=remount-ro',
        device,
        this.path,
      ]);
    } finally {
      // The kernel frees the device when it is no longer mounted.
      await mustRun('losetup', ['--detach', device]);
    }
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

  /** Reports an error to the file system, which then refuses all writes. */
  async fail(): Promise<void> {
    const device = this.#device();
    if (device !== undefined)
      await writeFile(`/sys/fs/ext4/${device}/trigger_fs_error`, 'an injected fault');
  }

  /**
   * Drops everything that was not flushed, and fails all further access.
   * @param mayFlush whether it is no error if that fails, as it does without xfs_io
   */
  async shutDown({ mayFlush = false } = {}): Promise<void> {
    const ended = await this.#onOwn('xfs_io', '-x', '-c', 'shutdown');
    await this.thaw();
    if (ended !== null && ended.code !== 0 && !mayFlush)
      throw new Error(`xfs_io failed: ${ended.stderr}`);
  }

  /** Waits until the loop device is free, since another mount would get the same file system. */
  async unmount(): Promise<void> {
    if (existsSync(this.path)) {
      await runProgram('umount', ['--lazy', this.path]);
      // This also unmounts the copies that other mount namespaces have inherited.
      await rmdir(this.path);
    }
    const end = performance.now() + RELEASE_MS;
    for (let own = this.#device(); own !== undefined; own = this.#device()) {
      if (performance.now() > end) throw new Error(`a file on ${this.#image} is still open`);
      // Loop devices outlive the machine that has set them up. Those on the file of an NBD client
      // end with it, and are not examined, because they would wait for a client that is stopped.
      const images = readdirSync('/sys/block').filter(
        (name) => name !== own && backingFile(`/sys/block/${name}`)?.endsWith('.img'),
      );
      await runProgram('sh', ['-c', DETACH, this.#image, own, ...images]);
      await sleep(20);
    }
  }

  #device(): string | undefined {
    return readdirSync('/sys/block').find((name) => this.#backs(`/sys/block/${name}`));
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
    return backingFile(device) === this.#image;
  }
}

function backingFile(device: string): string | null {
  try {
    return readFileSync(join(device, 'loop', 'backing_file'), 'utf8').trimEnd();
  } catch {
    return null; // It is not a loop device, or not in use.
  }
}
