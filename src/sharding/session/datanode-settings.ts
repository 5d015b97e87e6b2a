/**
 * Brings the settings that stored code has changed on a datanode to the gtm, from where all nodes get
 * them. No server tells whether a change is LOCAL. So the gtm gets it for the transaction, and for the
 * session only if the datanode still has it afterwards.
 */
import type { Backend } from '../../router/servers/backend.ts';
import {
  assigning,
  SETTINGS,
  settingsIn,
  withSettings,
} from '../../router/session/session-state.ts';
import { notSupported, onAll } from '../nodes.ts';

type Settings = Record<string, string>;
/** Null stands for RESET. */
export type Changes = Map<string, string | null>;

/** The coordinator itself changes these on datanodes. */
const OWN = /^(?:pgorbit\.|citus\.|client_min_messages$|check_function_bodies$)/;

/** A custom setting without a value reads as '' if the server process has ever seen it. */
const valueIn = (settings: Settings, name: string): string | null =>
  settings[name] === '' && name.includes('.') ? null : (settings[name] ?? null);

/** The role comes last, because other settings may need the privileges of the former one. */
function changesBetween(before: Settings, after: Settings): [string, string | null][] {
  return Object.keys({ ...before, ...after })
    .filter((name) => valueIn(before, name) !== valueIn(after, name))
    .sort((a, b) => Number(a === 'role') - Number(b === 'role'))
    .map((name) => [name, after[name] ?? null]);
}

/** What code has done on a datanode in the open transaction. */
interface Source {
  before: Settings;
  /** All values that it has given to each setting. */
  values: Map<string, Set<string | null>>;
}

export class DatanodeSettings {
  /** The custom settings that the code may change. */
  readonly #names = new Set<string>();
  /** The connections that the running statement has used; null if it cannot change settings. */
  #used: Set<Backend> | null = null;
  /** Those on which such statements have run in the transaction. Triggers may follow at its commit. */
  readonly #sources = new Map<Backend, Source | null>();

  /** Whether stored code may read a setting. */
  #isRead: (name: string) => boolean = () => false;

  get hasChanged(): boolean {
    return this.#sources.size > 0 && [...this.#sources.values()].some(Boolean);
  }

  /** To be called before a statement that may change settings. */
  watch(names: Iterable<string>, isRead: (name: string) => boolean): void {
    this.#isRead = isRead;
    for (const name of names) this.#names.add(name);
    this.#used ??= new Set();
  }

  uses(backend: Backend): void {
    this.#used?.add(backend);
  }

  /** To be called after that statement, even if it has failed. */
  unwatch(): Backend[] {
    const used = [...(this.#used ?? [])];
    this.#used = null;
    for (const backend of used) this.#sources.set(backend, this.#sources.get(backend) ?? null);
    return used;
  }

  /**
   * Returns what a statement within a transaction has changed on these connections.
   * @throws ClientError 0A000 if the changes of several datanodes conflict
   */
  async afterStatement(used: readonly Backend[]): Promise<Changes> {
    const found = used.map(async (backend) => {
      const before = backend.state?.settings ?? {};
      const changes = await this.#changesOn(backend);
      if (changes.length === 0) return [];
      const source = this.#sources.get(backend) ?? { before, values: new Map() };
      this.#sources.set(backend, source);
      for (const [name, value] of changes)
        source.values.set(name, (source.values.get(name) ?? new Set()).add(value || null));
      return changes;
    });
    return this.#merged(await Promise.all(found));
  }

  /**
   * Finds the conflicts that would otherwise show only after the commit: those of a statement outside a
   * transaction block, and of deferred triggers, which it fires.
   * @returns undefined if there is nothing to wait for
   * @throws like afterStatement()
   */
  beforeCommit(): Promise<void> | undefined {
    if ((this.#used?.size ?? 0) + this.#sources.size < 2) return undefined;
    const open = [...new Set([...(this.#used ?? []), ...this.#sources.keys()])].filter(
      ({ status, closed, state }) => status === 'T' && !closed && state !== null,
    );
    if (open.length < 2) return undefined;
    const found = open.map(async (backend) => {
      const before = backend.state!.settings;
      await backend.run('set constraints all immediate');
      const changes = changesBetween(before, await this.#read(backend, before));
      return changes.filter(([name]) => !OWN.test(name));
    });
    return onAll(found).then((changes) => void this.#merged(changes));
  }

  /**
   * @param found the changes of each datanode
   * @throws ClientError if the result could be another if the code had run in one process
   */
  #merged(found: readonly (readonly [string, string | null][])[]): Changes {
    const merged: Changes = new Map();
    for (const [name, value] of found.flat()) {
      if (merged.has(name) && (merged.get(name) !== value || this.#isRead(name)))
        throw notSupported(
          `stored code cannot change setting "${name}" on several datanodes at once`,
          'Use SET, or send a statement for each value of the distribution column.',
        );
      merged.set(name, value);
    }
    return merged;
  }

  /** Forgets the changes that the gtm does not have any more. */
  compareWith(settings: Settings): void {
    for (const source of this.#sources.values())
      for (const [name, values] of source?.values ?? [])
        if (!values.has(settings[name] || null)) source!.values.delete(name);
  }

  /** Returns the changes that have outlasted the transaction. */
  async afterTransaction(): Promise<Changes> {
    const found = [...this.#sources].map(async ([backend, source]) => {
      if (source === null) return this.#changesOn(backend);
      backend.state = null;
      if (backend.closed) return [];
      return changesBetween(source.before, await this.#read(backend, source.before)).filter(
        ([name, value]) => source.values.get(name)?.has(value || null),
      );
    });
    this.#sources.clear();
    this.#names.clear();
    return new Map((await Promise.all(found)).flat());
  }

  /**
   * Gives a connection settings for the rest of the transaction, if code has changed some there.
   * Settings for the session would hide how long its changes last. Otherwise returns null.
   */
  applyLocally(backend: Backend, wanted: Settings): Promise<unknown> | null {
    if (this.#sources.get(backend) == null) return null;
    return this.#read(backend, wanted).then((present) =>
      backend.run(assigning(changesBetween(present, wanted), true)),
    );
  }

  async #changesOn(backend: Backend): Promise<[string, string | null][]> {
    if (backend.state === null || backend.closed) return [];
    const before = backend.state.settings;
    const settings = await this.#read(backend, before);
    const changes = changesBetween(before, settings).filter(([name]) => !OWN.test(name));
    if (changes.length > 0) backend.state = { settings, tie: null };
    return changes;
  }

  async #read(backend: Backend, known: Settings): Promise<Settings> {
    const names = new Set([...this.#names, ...Object.keys(known)]);
    const [[column] = []] = await backend.run(`${withSettings(names)} select ${SETTINGS}`);
    return settingsIn(column!, names);
  }
}
