/** Storage that only one member reaches. Everything from other members comes over the network. */
import { PgorbitError } from '../../system/errors.ts';
import { Folders } from './folders.ts';
import type { MemberStorage } from './storage.ts';

export class LocalStorage extends Folders implements MemberStorage {
  clonerOf(): null {
    return null;
  }

  /** A lease and the promises of the voters take the place of a fence. */
  async fence(member: string): Promise<never> {
    throw new PgorbitError(
      'fence-failed',
      `${this.place.member} has storage of its own, from which it can't fence ${member}`,
    );
  }
}
