/** Finds the data that a restore in place has replaced, and deletes those that were discarded. */
import type { KeptFolder } from '../model/restore.ts';
import type { MemberBase } from './base.ts';

export class ReplacedFolders {
  #isDeleting = false;

  /** The deletion runs in the background, because it can take minutes. */
  async look({ storage, orders, environment }: MemberBase): Promise<KeptFolder[] | undefined> {
    const found = await storage.replaced();
    const unwanted = found?.find(({ number }) =>
      orders.record.replaced?.some((data) => data.number === number && data.discarded),
    );
    if (unwanted !== undefined && !this.#isDeleting) {
      this.#isDeleting = true;
      void storage
        .dropReplaced(unwanted.number)
        .catch((err: unknown) => environment.log.warn({ err }, `could not delete ${unwanted.path}`))
        .finally(() => (this.#isDeleting = false));
    }
    return found;
  }
}
