/**
 * Caches the definitions of one database's tables and functions for all sessions of a coordinator.
 * After DDL, a coordinator notifies the others and waits until they have reread the definitions.
 *
 * That alone would be too late for a statement that has waited for the DDL's locks. So the others are
 * also told before the commit. From then on the cache is in doubt, and whoever relies on it asks the gtm
 * whether the transaction has ended. The gtm commits first, so it knows of all that any node has shown.
 */
import { randomUUID } from 'node:crypto';
import { quoteLiteral } from '../../engine/quote.ts';
import type { Backend, BackendUser } from '../../router/servers/backend.ts';
import { sleep } from '../../system/lifecycle.ts';
import { Fields } from '../../wire/buffer.ts';
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import { GTM, onAll } from '../nodes.ts';
import { Analyst } from '../plan/analysis.ts';
import { Contact, noteDefinitions, PATIENCE_MS } from './contact.ts';
import { CHANNEL, READ_BUILT_IN } from './definitions.sql.ts';
import {
  ALL_DEFINITIONS,
  CHANGED_DEFINITIONS,
  NO_DEFINITIONS,
  oidArray,
  payloadOf,
  readPayload,
  widened,
  type Extent,
} from './extent.ts';
import { Proofs } from './proofs.ts';
import { readBuiltIn, type BuiltIn } from './routines.ts';
import { Tables, type SearchPath } from './tables.ts';
import { ReadableCopies } from '../compat.ts';

/**
 * The application_name of the connection with which a coordinator reads definitions. A number
 * follows, which changes each time the coordinator has compared all versions. announce() waits for that
 * change, or for an answer on the channel READ if the name ends with ANSWERS.
 */
const NAME = 'pgorbit definitions';
const ANSWERS = ' (answers)';
const READ = 'pgorbit_read';
/** Lists the connections with which the other coordinators read definitions. */
const OTHERS = `
select pid, application_name from pg_catalog.pg_stat_activity
where datname = pg_catalog.current_database() and usename = current_user
  and application_name like '${NAME}%' and pid <> pg_catalog.pg_backend_pid()`;
/** By this lock, a coordinator that connects finds the transactions that it has not been told of. */
const MARK = `lock pg_catalog.pgxc_map in access share mode;
select pg_catalog.pg_current_xact_id()::pg_catalog.xid`;
const MARKED = `
select backend_xid from pg_catalog.pg_locks join pg_catalog.pg_stat_activity using (pid)
where relation = pg_catalog.to_regclass('pg_catalog.pgxc_map') and datname = pg_catalog.current_database()
  and backend_xid is not null`;
/** A transaction leaves this list when it becomes visible, which is before it releases its locks. */
const RUNNING =
  'select backend_xid from pg_catalog.pg_stat_get_activity(null) where backend_xid is not null';
const POLL_MS = 5;
const RETRY_MS = 200;
const ATTEMPTS = 5;
const KEPT_PATHS = 100;
const HEAD = 5;
const NOTIFICATION = 'A'.charCodeAt(0);

export class Database {
  /** Whether the gtm has the functions for scopes. */
  hasScopes = false;
  readonly contact: Contact;
  readonly proofs: Proofs;
  readonly readableCopies: ReadableCopies;
  readonly #datanodes: () => readonly string[];
  /** Opens a connection to a node in this database, for pgorbit's own account. */
  readonly #connect: (node: string) => Promise<Backend>;
  #control: Promise<Backend> | null = null;
  #builtIn: BuiltIn | null = null;
  #tables: Tables | null = null;
  #loading = Promise.resolve(true);
  /** What the next reload has to read, and whether one is queued. */
  #outdated: Extent | null = null;
  #isQueued = false;
  /** For each announcement that is under way, the process IDs that have answered it. */
  readonly #answers = new Map<string, Set<string>>();
  /** The gtm's transactions that are about to commit DDL, or have done so since the last reload. */
  readonly #inDoubt = new Set<{ xid: string; extent: Extent }>();
  /** The first attempts to replace a lost connection. */
  #reopening: Promise<unknown> | undefined;
  #changes = 0;
  #closed = false;
  readonly #analysts = new Map<string, Analyst>();

  constructor(datanodes: () => readonly string[], connect: (node: string) => Promise<Backend>) {
    this.#datanodes = datanodes;
    this.#connect = connect;
    this.contact = new Contact(
      () => this.#open(),
      (node) => connect(node),
    );
    this.proofs = new Proofs(connect);
    this.readableCopies = new ReadableCopies(connect, this.proofs);
  }

  /** The names of all datanodes. They change when one is added or removed. */
  get datanodes(): readonly string[] {
    return this.#datanodes();
  }

  /** @throws ClientError if one of the names is not that of a datanode */
  checkDatanodes(names: readonly string[]): void {
    const unknown = names.find((name) => !this.datanodes.includes(name));
    if (unknown !== undefined)
      throw new ClientError('42704', `datanode "${unknown}" does not exist`, {
        detail: `The datanodes are ${this.datanodes.join(', ')}.`,
      });
  }

  /**
   * Resolves when the definitions have been read.
   * @throws the errors of connecting to the gtm
   */
  async ready(): Promise<void> {
    await this.#open();
  }

  /** The committed definitions. They are available after ready(). */
  get tables(): Tables {
    return this.#tables!;
  }

  get isInDoubt(): boolean {
    return this.#inDoubt.size > 0;
  }

  /**
   * Makes `tables` contain all DDL that any node has shown so far. It waits for no lock.
   * @param reachesGtm false if the gtm seems to be down, so that nobody can execute DDL
   * @returns undefined if there is nothing to wait for
   */
  acceptInvalidations(reachesGtm: boolean): Promise<void> | undefined {
    if (!this.isInDoubt)
      return reachesGtm ? this.#reopening?.then(() => this.acceptInvalidations(false)) : undefined;
    return this.reload(NO_DEFINITIONS).then(async (hasRead) => {
      if (!hasRead && !(await this.reload()))
        throw new ClientError('40001', 'could not read the definitions of tables from the gtm');
    });
  }

  /** Whether the gtm has recorded the commit of one of these distributed transactions. */
  async hasCommitted(gids: readonly string[]): Promise<boolean> {
    const backend = await this.#open();
    const decided = await backend.run(
      `select from pgxc_transaction where commits and gid in (${gids.map(quoteLiteral).join(', ')})`,
    );
    return decided.length > 0;
  }

  #open(): Promise<Backend> {
    if (this.#control === null) {
      const opening = this.#connect(GTM).then(async (backend) => {
        backend.user = this.#listener(backend);
        await backend.run(`listen ${CHANNEL}; listen ${READ}`);
        await this.#findMarked(backend);
        await this.#load(backend, ALL_DEFINITIONS);
        // Until the connection had its name, nobody has waited for its answer.
        await this.#findMarked(backend);
        return backend;
      });
      this.#control = opening;
      opening.catch(() => {
        if (this.#control === opening) this.#control = null;
      });
    }
    return this.#control;
  }

  async #findMarked(backend: Backend): Promise<void> {
    for (const [xid] of await backend.run(MARKED))
      this.#inDoubt.add({ xid: xid!, extent: ALL_DEFINITIONS });
  }

  #hear(notification: Fields, backend: Backend): void {
    const [pid, channel, payload] = [
      notification.int32(),
      notification.cstring(),
      notification.cstring(),
    ];
    if (channel === READ) this.#answers.get(payload)?.add(String(pid));
    if (channel !== CHANNEL || pid === backend.connection.pid) return;
    const { extent, id, xid } = readPayload(payload);
    if (xid !== undefined) this.#inDoubt.add({ xid, extent });
    void Promise.resolve(xid !== undefined || this.reload(extent)).then(async (hasRead) => {
      if (hasRead && id !== null)
        await backend.run(`notify ${READ}, '${id}'`).catch(() => undefined);
    });
  }

  #listener(backend: Backend): BackendUser {
    return {
      reply: (bytes) => {
        for (let at = 0; at + HEAD <= bytes.length; at += 1 + bytes.readInt32BE(at + 1))
          if (bytes[at] === NOTIFICATION)
            this.#hear(new Fields(bytes.subarray(at + HEAD)), backend);
        return true;
      },
      lost: () => {
        this.#control = null;
        if (this.#closed) return;
        const reopening = Promise.race([this.#reopen(), sleep(PATIENCE_MS)]).then(() => {
          if (this.#reopening === reopening) this.#reopening = undefined;
        });
        this.#reopening = reopening;
      },
      answered: () => undefined,
      drained: () => undefined,
      yieldBackend: async () => false,
    };
  }

  async #reopen(): Promise<void> {
    while (!this.#closed && this.#control === null) await this.#open().catch(() => sleep(RETRY_MS));
  }

  /** Reads definitions again, without waiting for a lock. Resolves to whether that has succeeded. */
  reload(extent = CHANGED_DEFINITIONS): Promise<boolean> {
    this.#outdated = widened(this.#outdated, extent);
    if (this.#isQueued) return this.#loading;
    this.#isQueued = true;
    this.#loading = this.#loading.then(async () => {
      const wanted = this.#outdated!;
      [this.#outdated, this.#isQueued] = [null, false];
      for (let attempt = 0; attempt < ATTEMPTS; attempt += 1)
        try {
          await this.#load(await this.#open(), wanted);
          return true;
        } catch (error) {
          // Reading fails if somebody drops an object at the same time. If the connection is lost,
          // lost() opens a new one and reads all definitions.
          if (!(error instanceof UpstreamError)) break;
        }
      this.#outdated = widened(this.#outdated, { ...wanted, scope: null });
      return false;
    });
    return this.#loading;
  }

  async #load(backend: Backend, wanted: Extent): Promise<void> {
    const inDoubt = [...this.#inDoubt];
    const running = inDoubt.length === 0 ? [] : (await backend.run(RUNNING)).flat();
    const ended = inDoubt.filter(({ xid }) => !running.includes(xid));
    const extent = ended.reduce((all, one) => widened(all, one.extent), wanted);
    if (extent.scope?.length === 0 && ended.length === 0) return;
    this.#builtIn ??= readBuiltIn((await backend.run(READ_BUILT_IN))[0]![0]!);
    this.hasScopes ||=
      (await backend.run("select pg_catalog.to_regproc('pg_catalog.pgxc_deparse')"))[0]![0] !==
      null;
    this.#tables = await this.readIn(backend, this.#tables, extent);
    for (const one of ended) this.#inDoubt.delete(one);
    this.#analysts.clear();
    // Otherwise the datanodes would seem to have later DDL, if the gtm stopped now.
    await this.contact.ask(backend);
    if (extent.scope !== null) return;
    this.#changes += 1;
    await backend.run(`set application_name = '${NAME} ${this.#changes}${ANSWERS}'`);
  }

  /**
   * To be called after a transaction that has changed definitions. Resolves when all coordinators
   * have read them again.
   * @param committing for the call before the commit: the transaction's connection to the gtm. It
   * then resolves when the caches of all coordinators are in doubt.
   */
  async announce(extent: Extent, committing?: Backend): Promise<void> {
    const xid = committing && (await committing.run(MARK))[0]![0]!;
    const backend = await this.#open();
    const before = new Map((await backend.run(OTHERS)).map(([pid, name]) => [pid, name]));
    if (xid === undefined) await this.reload(extent);
    else this.#inDoubt.add({ xid, extent });
    // A coordinator that has no name yet may be reading the definitions from before the change.
    const [id, answered] = [randomUUID(), new Set<string>()];
    const isLate = ([pid, name]: (string | null)[]): boolean =>
      name!.endsWith(ANSWERS) ? before.has(pid!) && !answered.has(pid!) : before.get(pid!) === name;
    this.#answers.set(id, answered);
    try {
      await backend.run(`notify ${CHANNEL}, ${quoteLiteral(payloadOf(extent, id, xid))}`);
      if (before.size > 0) await awaitOthers(backend, isLate);
    } finally {
      this.#answers.delete(id);
    }
  }

  /** To be called after announce() and before the commit, with the transaction's other connections. */
  async announceTo(datanodes: readonly { node: string; backend: Backend }[]): Promise<void> {
    const announced = await this.contact.outlast(await this.#open());
    await onAll(
      datanodes.map(({ node, backend }) => noteDefinitions(node, backend, announced, this.proofs)),
    );
  }

  /** Reads definitions on a connection to the gtm, which sees the changes of its transaction. */
  async readIn(gtm: Backend, before: Tables | null, { scope, renamed }: Extent): Promise<Tables> {
    const ask = async (call: string): Promise<string | null> =>
      (await gtm.run(`select pg_catalog.${call}`))[0]![0]!;
    let document =
      scope !== null && before !== null && this.hasScopes
        ? await ask(`pgxc_read_scope(${oidArray(scope)}, ${before.map})`)
        : null;
    if (document === null) {
      const known = `'{${(renamed && before?.versionsWithout(renamed).join()) ?? ''}}'`;
      document = await ask(
        this.hasScopes ? `pgxc_read_definitions(${known}, false)` : `pgxc_definitions(${known})`,
      );
    }
    return new Tables(document!, this.#builtIn!, before);
  }

  /** Sessions with the same search path share an analyst, unless they have temporary relations. */
  analyst(path: SearchPath): Analyst {
    if (path.temporary.size > 0) return new Analyst(this.tables, path);
    const key = JSON.stringify(path.schemas);
    let analyst = this.#analysts.get(key);
    if (analyst === undefined) {
      if (this.#analysts.size >= KEPT_PATHS) this.#analysts.clear();
      analyst = new Analyst(this.#tables!, path);
      this.#analysts.set(key, analyst);
    }
    return analyst;
  }

  close(): void {
    this.#closed = true;
    this.contact.close();
    void this.#control?.then(
      // Any other end would delay DDL (contact.ts).
      (backend) => backend.terminate(),
      () => undefined,
    );
  }
}

/** Waits for the other coordinators. Those that take too long lose their connections, and read everything again. */
async function awaitOthers(
  gtm: Backend,
  isLate: (row: (string | null)[]) => boolean,
): Promise<void> {
  for (const deadline = performance.now() + PATIENCE_MS; ; await sleep(POLL_MS)) {
    const late = (await gtm.run(OTHERS)).filter(isLate);
    if (late.length === 0) return;
    if (performance.now() <= deadline) continue;
    await gtm.run(
      `select pg_catalog.pg_terminate_backend(pid) from pg_catalog.unnest(array[${late.map(([pid]) => pid).join(', ')}]) as pid`,
    );
    return;
  }
}
