/**
 * A Ceph from Debian's packages, for tests and trials: one monitor and some OSDs in files, in one
 * folder, on one address and on free ports.
 */
import { randomUUID } from 'node:crypto';
import { chmod, mkdir, readdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { CephPool } from '../../src/model/ceph.ts';
import { commandOf, identify, isAlive, sendSignal } from '../../src/system/proc.ts';
import { until } from '../../src/system/wait.ts';
import { complaint, run, which } from '../../src/volume/command.ts';
import { obstacleTo } from '../../src/volume/network/needs.ts';
import { freePort } from '../../src/wal/testing/postgres.ts';

export interface CephOptions {
  /** A new folder. */
  dir: string;
  osds?: number;
  /** The size of each OSD's sparse file. */
  osdBytes?: number;
  address?: string;
  /** A command in front of each program, such as one that enters a network namespace. */
  runIn?: readonly string[];
  /** Further lines of the section [global]. */
  settings?: readonly string[];
}

/** The reason why Ceph can't be tested on this host, or null. */
export async function whyNoCeph(): Promise<string | null> {
  for (const program of ['ceph-mon', 'ceph-osd'])
    if ((await which(program)) === null) return `${program} is not installed`;
  return (await obstacleTo('ceph'))?.message ?? null;
}

export class TestCeph {
  /** For a manifest. The user has only `profile rbd`. */
  readonly pool: CephPool;
  readonly osds: number[];
  readonly #options: CephOptions;

  private constructor(options: CephOptions) {
    this.#options = options;
    this.pool = { pool: 'databases', conf: join(options.dir, 'ceph.conf'), user: 'pgorbit' };
    this.osds = Array.from({ length: options.osds ?? 1 }, (_, id) => id);
  }

  static async start(options: CephOptions): Promise<TestCeph> {
    const ceph = new TestCeph(options);
    await ceph.#create().catch(async (error: unknown) => {
      await ceph.stop();
      throw error;
    });
    return ceph;
  }

  /** The value of `ceph` in a manifest. */
  get yaml(): string {
    return `{ pool: ${this.pool.pool}, conf: ${this.pool.conf}, user: ${this.pool.user} }`;
  }

  get keyring(): string {
    return join(this.#options.dir, `client.${this.pool.user}.keyring`);
  }

  /** Runs a program of Ceph as its administrator. @returns its output */
  admin(program: string, ...args: string[]): Promise<string> {
    return this.#run(program, '--conf', this.pool.conf, ...args);
  }

  async #run(...command: string[]): Promise<string> {
    // Debian 13's OSD finds its classes by a relative path.
    const [file, ...args] = [...(this.#options.runIn ?? []), 'env', '--chdir=/', ...command];
    const result = await run(file!, args, { signal: AbortSignal.timeout(120_000) });
    if (result.code !== 0) throw new Error(`${command.join(' ')}: ${complaint(result)}`);
    return result.stdout;
  }

  async #create(): Promise<void> {
    const { dir, address = '127.0.0.1', osdBytes = 8 * 2 ** 30, settings = [] } = this.#options;
    const [fsid, monitor] = [randomUUID(), `[v2:${address}:${await freePort()}]`];
    const [keyring, monmap] = [join(dir, 'keyring'), join(dir, 'monmap')];
    await mkdir(join(dir, 'mon'), { recursive: true });
    const lines = [
      '[global]',
      `fsid = ${fsid}`,
      `mon host = ${monitor}`,
      `keyring = ${keyring}`,
      `run dir = ${dir}`,
      `log file = ${dir}/$name.log`,
      `admin socket = ${dir}/$name.asok`,
      'osd crush chooseleaf type = 0',
      `osd pool default size = ${this.osds.length}`,
      'osd pool default pg autoscale mode = off',
      'auth allow insecure global id reclaim = false',
      'mon allow pool size one = true',
      'mon allow pool delete = true',
      'mon data avail warn = 1',
      'mon data avail crit = 1',
      `mon cluster log file = ${dir}/cluster.log`,
      `crash dir = ${dir}/crash`,
      ...settings,
      '[client]',
      'admin socket =',
      'log file =',
      `[client.${this.pool.user}]`,
      `keyring = ${this.keyring}`,
      '[mon]',
      `mon data = ${dir}/mon`,
      '[osd]',
      `public addr = ${address}`,
      'ms bind msgr1 = false',
      `osd data = ${dir}/osd$id`,
      `bluestore block size = ${osdBytes}`,
      'osd memory target = 939524096',
      // Later releases would measure the disk at the first start.
      'osd op queue = wpq',
    ];
    await writeFile(this.pool.conf, `${lines.join('\n')}\n`);
    const addKey = (
      name: string,
      caps: Record<string, string>,
      ...more: string[]
    ): Promise<string> =>
      this.#run(
        'ceph-authtool',
        keyring,
        ...more,
        '--gen-key',
        `--name=${name}`,
        ...Object.entries(caps).flatMap((cap) => ['--cap', ...cap]),
      );
    await addKey('mon.', { mon: 'allow *' }, '--create-keyring');
    await addKey('client.admin', { mon: 'allow *', osd: 'allow *', mgr: 'allow *' });
    for (const id of this.osds)
      await addKey(`osd.${id}`, {
        mon: 'allow profile osd',
        osd: 'allow *',
        mgr: 'allow profile osd',
      });
    await this.#run('monmaptool', '--create', '--fsid', fsid, '--addv', 'a', monitor, monmap);
    await this.admin('ceph-mon', '--mkfs', '-i', 'a', '--monmap', monmap, '--keyring', keyring);
    await this.startDaemon('mon.a');
    const starting: Promise<unknown>[] = [];
    for (const id of this.osds) {
      const uuid = randomUUID();
      await this.admin('ceph', 'osd', 'create', uuid, String(id));
      await mkdir(join(dir, `osd${id}`));
      const made = this.admin('ceph-osd', '-i', String(id), '--mkfs', '--osd-uuid', uuid);
      starting.push(made.then(() => this.startDaemon(`osd.${id}`)));
    }
    const { pool, user } = this.pool;
    const caps = ['mon', 'profile rbd', 'osd', `profile rbd pool=${pool}`];
    await Promise.all([
      ...starting,
      this.admin('ceph', 'auth', 'get-or-create', `client.${user}`, ...caps, '-o', this.keyring),
    ]);
    await chmod(this.keyring, 0o600);
    await this.#createPool();
  }

  async #createPool(): Promise<void> {
    await this.admin('ceph', 'osd', 'pool', 'create', this.pool.pool, '16', '16');
    await this.admin('rbd', 'pool', 'init', this.pool.pool);
  }

  /** Deletes the pool with all that it has, and creates an empty one of the same name. */
  async losePool(): Promise<void> {
    const { pool } = this.pool;
    await this.admin('ceph', 'osd', 'pool', 'rm', pool, pool, '--yes-i-really-really-mean-it');
    await this.#createPool();
  }

  /** As `ceph auth rotate`, which Ceph 16 lacks, with the new key put into the keyring at once. */
  async rotateKey(): Promise<void> {
    const [{ pool, user }, file] = [this.pool, `${this.keyring}.new`];
    const caps = ['--cap', 'mon', 'profile rbd', '--cap', 'osd', `profile rbd pool=${pool}`];
    await this.#run('ceph-authtool', file, '-C', '--gen-key', `--name=client.${user}`, ...caps);
    await this.admin('ceph', 'auth', 'import', '-i', file);
    await rename(file, this.keyring);
  }

  /** @param name such as `osd.0` */
  async startDaemon(name: string): Promise<void> {
    const [kind, id] = name.split('.') as [string, string];
    await this.admin(
      `ceph-${kind}`,
      '-i',
      id,
      '--pid-file',
      join(this.#options.dir, `${name}.pid`),
    );
  }

  /** Sends a signal to the named daemons, or to all. After SIGKILL, waits until they have exited. */
  signal(signal: NodeJS.Signals, ...names: string[]): Promise<void> {
    return signalCeph(this.#options.dir, signal, names);
  }

  stop(): Promise<void> {
    return this.signal('SIGKILL');
  }
}

/** Reaches only the daemons that were started with the configuration in `dir`. */
export async function signalCeph(
  dir: string,
  signal: NodeJS.Signals,
  names: readonly string[] = [],
): Promise<void> {
  const files = (await readdir(dir).catch(() => [])).filter((file) => file.endsWith('.pid'));
  for (const file of names.length === 0 ? files : names.map((name) => `${name}.pid`)) {
    const pid = Number(await readFile(join(dir, file), 'utf8').catch(() => ''));
    const id = commandOf(pid).includes(join(dir, 'ceph.conf')) ? identify(pid) : null;
    if (id === null) continue;
    sendSignal(pid, signal);
    // The first thread can be a zombie while the others still hold the lock of that file.
    const hasEnded = async (): Promise<boolean> =>
      !isAlive(id) && (await readdir(`/proc/${pid}/task`).catch(() => [])).length <= 1;
    if (signal === 'SIGKILL') await until(hasEnded, 30_000, 10);
  }
}
