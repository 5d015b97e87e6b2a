/**
 * The branches of this host. They are not in the cluster's state: no decision depends on them, and
 * they run and expire without a majority of the agents.
 */
import { join } from 'node:path';
import { readdir } from '../../system/paths/fs.ts';
import { clearScratch } from '../../backup/copy/scratch.ts';
import { usedPorts } from '../../decide/cluster/ports.ts';
import { drawPassword } from '../../engine/accounts.ts';
import { engineOf } from '../../model/upgrade.ts';
import { engineOfCluster } from '../../engine/builds/chosen.ts';
import type { Engine } from '../../engine/find.ts';
import { accountOn } from '../../members/branch/access.ts';
import { Branch, readBranch, SUFFIX } from '../../members/branch/branch.ts';
import type { BranchContext } from '../../members/branch/context.ts';
import { findSource, prefersBackup } from '../../members/branch/fill.ts';
import { addressOf } from '../../members/branch/server.ts';
import { measureBranches } from '../../members/branch/usage.ts';
import type { StatusDocument } from '../../model/api.ts';
import { BRANCH_OPERATOR, type BranchOrigin, type BranchStatus } from '../../model/branch.ts';
import type { Account } from '../../model/spec.ts';
import { ifMissing, PgorbitError } from '../../system/errors.ts';
import { removeTree } from '../../system/files.ts';
import { hostDir } from '../../system/home.ts';
import { Bell, Lifecycle, sleep } from '../../system/lifecycle.ts';
import type { Log } from '../../system/log.ts';
import { findPort, reservePort } from '../../common/checks/ports.ts';
import { SerialQueue } from '../../system/serial-queue.ts';
import type { HostOptions } from './options.ts';
import type { HostVolumes } from './volumes.ts';
import type { Announcement } from '../../common/announce.ts';

/** Above the ports that members, routers and agents get, so that none takes a stopped branch's. */
const FIRST_PORT = 8433;
const LOOK_EVERY_MS = 1_000;
const NARRATE_EVERY_MS = 50;
const CLEAR_EVERY_MS = 60_000;

/** The parts of the agent that branches use. */
export interface BranchNeeds {
  volumes: HostVolumes;
  members: { engineOf(group: string): Engine | null };
  lastStatus(): StatusDocument | null;
}

export interface NewBranch extends BranchOrigin {
  name: string;
  group: string;
  port: number | null;
  ttlSeconds: number | null;
}

const expiryOf = (ttlSeconds: number): string =>
  new Date(Date.now() + ttlSeconds * 1000).toISOString();

export class HostBranches {
  readonly #context: BranchContext;
  readonly #log: Log;
  readonly #life: Lifecycle;
  readonly #bell = new Bell();
  readonly #branches = new Map<string, Branch>();
  #loaded: Promise<void> | null = null;
  /** Creations take turns until they are recorded, so that no two get one name or port. */
  readonly #queue = new SerialQueue();

  constructor({ view, log, ...options }: HostOptions, agent: BranchNeeds) {
    const documents: BranchContext['documents'] = () => {
      if (view.cluster === null || view.secrets === null)
        throw new PgorbitError(
          'operation-failed',
          `the agent of ${options.host} is still starting`,
        );
      return { document: view.cluster.document, secrets: view.secrets };
    };
    this.#context = {
      ...options,
      documents,
      recordOf: (group) => view.groups.get(group)?.record,
      status: () => agent.lastStatus(),
      engine: async (group) =>
        agent.members.engineOf(group) ??
        engineOfCluster(
          engineOf(documents().document.spec, view.groups.get(group)?.record),
          options,
        ),
      openVolume: (name) => agent.volumes.open(name),
    };
    this.#log = log;
    this.#life = new Lifecycle((err, what) =>
      log.error({ err, what }, 'a task of branches failed'),
    );
  }

  /** Called when the documents have changed. */
  async update(): Promise<void> {
    this.#bell.ring();
  }

  /** Called once this agent has caught up with the cluster's state. */
  async nowCurrent(): Promise<void> {
    const { home, account } = this.#context;
    const look = async (): Promise<boolean> => {
      const all = await this.#all();
      for (const branch of all) branch.look();
      return all.length > 0;
    };
    this.#life.every(LOOK_EVERY_MS, 'looking after branches', look, this.#bell);
    this.#life.every(CLEAR_EVERY_MS, 'removing a killed test restore or undo', () =>
      clearScratch(home, account),
    );
  }

  /** A branch runs no program of pgorbit. */
  outdated(): string[] {
    return [];
  }

  async stop(halt: boolean): Promise<void> {
    await this.#life.stop();
    await this.#queue.settled();
    const failed = (err: unknown): void => this.#log.warn({ err }, 'a branch could not be stopped');
    await Promise.all((await this.#all()).map((branch) => branch.stop(halt).catch(failed)));
  }

  async list(): Promise<BranchStatus[]> {
    return (await this.#all()).map((branch) => branch.status());
  }

  /** Waits up to `ms` for the end of a creation or a removal. Null if the branch does not exist. */
  async look(name: string, ms: number): Promise<BranchStatus | null> {
    const branch = (await this.#all()).find(({ file }) => file.name === name);
    if (branch === undefined) return null;
    const waited = new AbortController();
    void branch.idle.then(() => waited.abort());
    await sleep(ms, waited.signal);
    return branch.isGone ? null : branch.status();
  }

  /** Keeps the operation of a creation or a removal up to date, until that has ended. */
  narrate(name: string, busy: 'creating' | 'removing', operation: Announcement): void {
    const branch = this.#branches.get(name);
    const givenUp = { code: 'operation-failed', message: 'it was interrupted' } as const;
    this.#life.run(`following branch ${name}`, async (signal) => {
      for (; !signal.aborted; await sleep(NARRATE_EVERY_MS, signal)) {
        if (branch?.isGone !== false)
          return void operation.end(busy === 'removing' ? null : givenUp);
        const { state, step, error } = branch.status();
        if (state === 'failed') return void operation.end(error ?? givenUp);
        if (state !== busy) return void operation.end(state === 'removing' ? givenUp : null);
        operation.show({ step: step?.text ?? '', detail: error?.message ?? step?.detail ?? '' });
      }
      void operation.end(givenUp);
    });
  }

  /** Where a branch would get its data. @throws like findSource() */
  async source(
    origin: BranchOrigin & { group: string },
  ): Promise<{ member: string | null; clones: boolean; restores: boolean }> {
    const source = await findSource(this.#context, origin);
    return {
      member: source.server?.member ?? null,
      clones: source.volume !== null,
      restores: source.server === null || prefersBackup(origin, source),
    };
  }

  /** The bytes that only each branch occupies. A branch that can't be measured is left out. */
  async usage(): Promise<Record<string, number>> {
    return measureBranches(await this.#all());
  }

  /** Begins the creation. @throws `unsafe` if the name is taken, `port-in-use`, and like findSource() */
  create({ ttlSeconds, port, ...wanted }: NewBranch): Promise<void> {
    return this.#inTurn(async () => {
      const others = await this.#all();
      if (others.some(({ file }) => file.name === wanted.name)) throw nameTaken(wanted.name);
      const source = await findSource(this.#context, wanted);
      const branch = new Branch(this.#context, {
        format: 1,
        name: wanted.name,
        group: wanted.group,
        from: wanted.from,
        at: wanted.at,
        port: await this.#choosePort(port, others),
        secret: drawPassword(),
        expiresAt: null,
        state: 'creating',
        volume: null,
        data: null,
        roles: [],
        error: null,
      });
      await branch.create(source, ttlSeconds === null ? null : expiryOf(ttlSeconds));
      this.#branches.set(wanted.name, branch);
      this.#bell.ring();
    });
  }

  /** Begins to make the data again. They stay if the source does not answer. */
  reset(name: string, ttlSeconds: number | null): Promise<void> {
    return this.#inTurn(async () => {
      const branch = await this.#named(name);
      const source = await findSource(this.#context, branch.file);
      await branch.create(
        source,
        ttlSeconds === null ? branch.file.expiresAt : expiryOf(ttlSeconds),
      );
    });
  }

  async remove(name: string): Promise<void> {
    await (await this.#named(name)).remove();
  }

  /** @param user null for the superuser */
  async login(name: string, user: string | null): Promise<Account> {
    const branch = await this.#named(name);
    const { state, roles, secret } = branch.file;
    const role = user ?? this.#context.documents().secrets.superuser.user;
    if (state !== 'ready')
      throw new PgorbitError('operation-failed', `branch ${name} has no data: it is ${state}`, {
        hint: 'see `pgorbit branch ls`',
      });
    if (role === BRANCH_OPERATOR) await branch.admitOperator();
    else if (!roles.includes(role))
      throw new PgorbitError(
        'usage',
        `branch ${name} was created without a role ${role} that can log in`,
        {
          hint: 'a role that was created on the branch has the password that it got there',
        },
      );
    return accountOn(secret, role);
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    return this.#queue.run(() => {
      if (!this.#life.stopping) return work();
      throw new PgorbitError('operation-failed', `the agent of ${this.#context.host} is stopping`);
    });
  }

  async #choosePort(wanted: number | null, others: readonly Branch[]): Promise<number> {
    const address = addressOf(this.#context);
    const except = [
      ...usedPorts(this.#context.documents().document.spec, address),
      ...others.map(({ file }) => file.port),
    ];
    const port = await findPort({
      address,
      from: wanted ?? FIRST_PORT,
      except,
      exactly: wanted !== null,
    });
    if (port !== null) return port;
    throw new PgorbitError('port-in-use', `port ${wanted ?? FIRST_PORT} of ${address} is taken`, {
      hint: 'name another with --port',
    });
  }

  async #named(name: string): Promise<Branch> {
    const branch = (await this.#all()).find(({ file }) => file.name === name);
    if (branch !== undefined) return branch;
    throw new PgorbitError('no-such-branch', `host ${this.#context.host} has no branch ${name}`);
  }

  async #all(): Promise<Branch[]> {
    await (this.#loaded ??= this.#load());
    for (const [name, { isGone }] of this.#branches) if (isGone) this.#branches.delete(name);
    return [...this.#branches.values()];
  }

  async #load(): Promise<void> {
    const { home, cluster, host } = this.#context;
    const inside = async (dir: string): Promise<string[]> =>
      (await readdir(dir).catch(ifMissing([]))).map((name) => join(dir, name));
    const groups = await inside(join(hostDir(home, cluster, host), 'members'));
    for (const dir of (
      await Promise.all(groups.map((group) => inside(group).catch(() => [])))
    ).flat()) {
      if (!dir.endsWith(SUFFIX)) continue;
      try {
        const file = await readBranch(dir);
        if (file !== null) this.#branches.set(file.name, new Branch(this.#context, file));
        else if (!(await inside(dir)).includes(join(dir, 'storage'))) await removeTree(dir);
        // Other hosts of this machine must not choose the port before the server has started.
        if (file !== null) await reservePort(addressOf(this.#context), file.port);
      } catch (err) {
        this.#log.error({ err, dir }, 'a branch cannot be read');
      }
    }
  }
}

export const nameTaken = (name: string): PgorbitError =>
  new PgorbitError('unsafe', `there is a branch ${name} already`, {
    hint: `choose another name; \`pgorbit branch reset ${name}\` gives it new data, also if its creation was interrupted`,
  });
