/**
 * The replicated documents, as a deterministic function of the log. Each change of any key gets the
 * next revision. Values are kept as JSON text, so that a caller that modifies a value it has read
 * does not modify the state.
 */
import type { CasResult, Versioned } from './store.ts';

/**
 * A log entry for the state machine. `id` identifies the request: if it occurs again, nothing
 * changes, and the first result is returned.
 */
export interface CasCommand {
  op: 'cas';
  id: string;
  key: string;
  /** The revision that the document must have; 0 means that it must not exist. */
  revision: number;
  /** Null deletes the document. */
  value: unknown;
}

export interface Change {
  key: string;
  revision: number;
  /** Null if the document was deleted. */
  value: unknown;
}

interface SnapshotDocument {
  v: 1;
  revision: number;
  /** Sorted by key. */
  documents: [key: string, revision: number, json: string][];
  /** Oldest first. */
  requests: [id: string, revision: number][];
}

/**
 * How many successful requests are remembered, to recognise one that is repeated because its reply
 * was lost.
 */
const REMEMBERED_REQUESTS = 1024;

export class StateMachine {
  #revision = 0;
  #documents = new Map<string, { revision: number; json: string }>();
  #requests = new Map<string, number>();

  /** Applies the data of one entry. Returns the result, and the change if there was one. */
  apply(data: string): { result: CasResult; change: Change | null } {
    const command = JSON.parse(data) as CasCommand;
    const repeated = this.#requests.get(command.id);
    if (repeated !== undefined) return { result: { ok: true, revision: repeated }, change: null };
    const current = this.#documents.get(command.key);
    if ((current?.revision ?? 0) !== command.revision)
      return { result: { ok: false, current: this.get(command.key) }, change: null };
    const value = command.value ?? null;
    if (value === null && current === undefined)
      return { result: { ok: true, revision: this.#revision }, change: null };
    this.#revision += 1;
    const revision = this.#revision;
    const json = value === null ? null : JSON.stringify(value);
    if (json === null) this.#documents.delete(command.key);
    else this.#documents.set(command.key, { revision, json });
    this.#remember(command.id, revision);
    return { result: { ok: true, revision }, change: { key: command.key, revision, value } };
  }

  get(key: string): Versioned | null {
    const found = this.#documents.get(key);
    return found === undefined
      ? null
      : { key, revision: found.revision, value: JSON.parse(found.json) as unknown };
  }

  /** The documents whose keys start with `prefix`, sorted by key. */
  list(prefix: string): Versioned[] {
    return [...this.#documents.keys()]
      .filter((key) => key.startsWith(prefix))
      .sort()
      .map((key) => this.get(key)!);
  }

  /** The complete state. Equal states give equal text. */
  snapshot(): string {
    const documents = [...this.#documents].map(
      ([key, { revision, json }]) => [key, revision, json] as SnapshotDocument['documents'][number],
    );
    documents.sort(([a], [b]) => (a < b ? -1 : 1));
    return JSON.stringify({
      v: 1,
      revision: this.#revision,
      documents,
      requests: [...this.#requests],
    } satisfies SnapshotDocument);
  }

  /**
   * Replaces the state by that of a snapshot; '' is the empty state. Returns the differences for
   * watchers, sorted by revision.
   */
  restore(text: string): Change[] {
    const document: SnapshotDocument =
      text === ''
        ? { v: 1, revision: 0, documents: [], requests: [] }
        : (JSON.parse(text) as SnapshotDocument);
    if (document.v !== 1)
      throw new Error(
        `the snapshot of the state has version ${String(document.v)}, but this pgorbit reads version 1`,
      );
    const before = this.#documents;
    this.#revision = document.revision;
    this.#documents = new Map(
      document.documents.map(([key, revision, json]) => [key, { revision, json }]),
    );
    this.#requests = new Map(document.requests);
    const gone = [...before.keys()]
      .filter((key) => !this.#documents.has(key))
      .map((key) => ({ key, revision: this.#revision, value: null }));
    const changed = [...this.#documents]
      .filter(([key, { revision }]) => before.get(key)?.revision !== revision)
      .map(([key, { revision, json }]) => ({ key, revision, value: JSON.parse(json) as unknown }));
    return [...gone, ...changed].sort((a, b) => a.revision - b.revision);
  }

  #remember(id: string, revision: number): void {
    this.#requests.set(id, revision);
    if (this.#requests.size > REMEMBERED_REQUESTS)
      this.#requests.delete(this.#requests.keys().next().value!);
  }
}
