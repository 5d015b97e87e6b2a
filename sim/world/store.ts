/** The newest state that the agents have committed. The agents themselves never read this copy. */
import type { GroupRecord } from '../../src/model/record.ts';
import type { GroupSpec } from '../../src/model/spec.ts';
import { Violation } from '../kernel/violation.ts';

/** The documents of the cluster: one spec and one group record. They are immutable. */
export interface Documents {
  revision: number;
  spec: { revision: number; value: GroupSpec };
  record: { revision: number; value: GroupRecord } | null;
}

export class Store {
  documents: Documents;
  /** Called with every new record. */
  readonly #check: (record: GroupRecord) => void;

  constructor(spec: GroupSpec, check: (record: GroupRecord) => void) {
    this.documents = { revision: 1, spec: { revision: 1, value: spec }, record: null };
    this.#check = check;
  }

  commit(documents: Documents): void {
    const before = this.documents;
    if (documents.revision === before.revision && documents !== before)
      throw new Violation(
        'two-histories',
        `two states of revision ${documents.revision} were committed`,
      );
    if (documents.revision <= before.revision) return;
    this.documents = documents;
    if (documents.record !== null && documents.record !== before.record)
      this.#check(documents.record.value);
  }
}

/**
 * Writes the record of a group. With `compare`, this succeeds only if the record still has the
 * revision `expected` (0 if it does not exist).
 */
export const writeRecord =
  (expected: number, value: GroupRecord, compare: boolean) =>
  (documents: Documents): Documents | null => {
    if (compare && (documents.record?.revision ?? 0) !== expected) return null;
    const revision = documents.revision + 1;
    return { ...documents, revision, record: { revision, value } };
  };

export const writeSpec =
  (edit: (spec: GroupSpec) => GroupSpec) =>
  (documents: Documents): Documents => {
    const revision = documents.revision + 1;
    return { ...documents, revision, spec: { revision, value: edit(documents.spec.value) } };
  };
