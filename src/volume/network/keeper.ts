/**
 * The rules by which a storage host hands out the images of a group:
 *
 * - An image has at most one exporter, and each exporter has a new key. So at most one machine can
 *   write to an image, and no machine regains access without asking.
 * - A fence is stored before the exporter is killed. No request of an earlier term is served again.
 * - Requests are carried out one after the other, and never after a later one of the same member.
 */
import {
  BEFORE_RESTORE,
  type ImageExport,
  type ImageOrder,
  type ImageRequest,
} from '../../model/images.ts';
import { PgorbitError } from '../../system/errors.ts';

/** The images of one group. An image's name is that of its member, with a suffix if set aside. */
export interface Shelf {
  names(): Promise<string[]>;
  /** The host for which the image was created. @throws `not-ours` */
  hostOf(name: string): Promise<string | undefined>;
  /** The highest term of a fence, or 0. */
  fencedTerm(): Promise<number>;
  markFenced(name: string, term: number): Promise<void>;
  /** @param source the image to clone; null for an empty file system */
  create(name: string, host: string, source: string | null): Promise<void>;
  /**
   * Ends the image's exporter, also if the image is missing, and flushes what it has written.
   * @throws `locked` if something may still write to the image
   */
  revoke(name: string): Promise<void>;
  /** @returns null if somebody has deleted the image's file */
  export(name: string, address: string, isView: boolean): Promise<ImageExport | null>;
  move(from: string, to: string): Promise<void>;
  delete(name: string): Promise<void>;
  /** Deletes what a crash has left of images that were being created or deleted. */
  clearLeftovers(): Promise<void>;
}

/** What the storage host's copy of the cluster's state says about the group. */
export interface Roster {
  term: number;
  /** The host of a member; undefined if the group has no such member. */
  hostOf(member: string): string | undefined;
  /** Whether the manifest has this host. */
  has(host: string): boolean;
}

export interface KeeperOptions {
  shelf: Shelf;
  roster: () => Roster;
  /** Distinguishes this keeper from those of earlier agent processes. */
  run: string;
}

/** Members' names contain no dot, and suffixes begin with one. */
const memberOf = (name: string): string => name.split('.')[0]!;

/** Whether two tickets come from the same agent process. */
export const isSameRun = (a: string, b: string): boolean => a.split(' ')[0] === b.split(' ')[0];

export class ImageKeeper {
  readonly #options: KeeperOptions;
  readonly #served = new Map<string, number>();
  #last: Promise<unknown> = Promise.resolve();

  constructor(options: KeeperOptions) {
    this.#options = options;
  }

  /** @throws `permission` */
  async look(host: string, member: string): Promise<{ ticket: string; suffixes: string[] }> {
    this.#authorize(host, member);
    const ticket = this.#ticketOf(member);
    const suffixes: string[] = [];
    for (const name of await this.#options.shelf.names())
      if (memberOf(name) === member && !(await this.#isOrphan(name)))
        suffixes.push(name.slice(member.length));
    return { ticket, suffixes };
  }

  /**
   * @param address where the request has arrived, and so where an exporter has to listen
   * @throws `permission`, `fenced`, `state-conflict`, and the errors of the shelf
   */
  serve(host: string, request: ImageRequest, address: string): Promise<ImageExport | null> {
    const { member, term, ticket, order } = request;
    return this.#inTurn(async () => {
      this.#authorize(host, member);
      if (ticket !== this.#ticketOf(member))
        throw new PgorbitError('state-conflict', `a request for the image of ${member} came late`);
      this.#served.set(member, (this.#served.get(member) ?? 0) + 1);
      const { shelf, roster } = this.#options;
      const newest = Math.max(await shelf.fencedTerm(), roster().term);
      if (term < newest)
        throw new PgorbitError(
          'fenced',
          `${member} asks for its storage in term ${term}, but term ${newest} has begun`,
          { hint: 'it continues when its agent has heard from the leading agent' },
        );
      await this.#deleteOrphans();
      return this.#carryOut(order, { host, member, term, address });
    });
  }

  /** Deletes the images of members that have left together with their hosts, except kept ones. */
  tidyUp(): Promise<void> {
    return this.#inTurn(async () => {
      await this.#options.shelf.clearLeftovers();
      await this.#deleteOrphans();
    });
  }

  async #carryOut(
    order: ImageOrder,
    {
      host,
      member,
      term,
      address,
    }: { host: string; member: string; term: number; address: string },
  ): Promise<ImageExport | null> {
    const { shelf } = this.#options;
    const names = await shelf.names();
    const cloneable = (source: string): string => {
      if (names.includes(source)) return source;
      throw new PgorbitError('volume-failed', `${source} has no image to clone`);
    };
    const exported = async (name: string, isView: boolean): Promise<ImageExport | null> => {
      if (!names.includes(name)) return null;
      await shelf.revoke(name);
      return shelf.export(name, address, isView);
    };
    switch (order.do) {
      case 'create':
        await shelf.create(member, host, null);
        return null;
      case 'clone':
        await shelf.create(member, host, cloneable(order.source));
        return null;
      case 'create-aside': {
        const source = order.from === null ? null : cloneable(member + order.from);
        await shelf.create(member + order.suffix, host, source);
        return null;
      }
      case 'export':
        return exported(member, false);
      case 'export-aside':
        return exported(member + order.suffix, order.isView);
      case 'fence':
        if (names.includes(order.predecessor)) await shelf.markFenced(order.predecessor, term);
        // An exporter goes on serving an image that somebody has moved or deleted.
        await shelf.revoke(order.predecessor);
        if (!names.includes(order.predecessor)) return null;
        return shelf.export(order.predecessor, address, true);
      case 'set-aside':
        await shelf.revoke(member);
        await shelf.move(member, member + order.suffix);
        return null;
      case 'put-in-place':
        await shelf.revoke(member + order.suffix);
        await shelf.move(member + order.suffix, member);
        return null;
      case 'delete':
        if (names.includes(member + order.suffix)) await this.#delete(member + order.suffix);
        return null;
    }
  }

  async #delete(name: string): Promise<void> {
    await this.#options.shelf.revoke(name);
    await this.#options.shelf.delete(name);
  }

  async #deleteOrphans(): Promise<void> {
    for (const name of await this.#options.shelf.names())
      if (!name.includes(BEFORE_RESTORE) && (await this.#isOrphan(name))) await this.#delete(name);
  }

  /** A host that is still in the cluster deletes its members' images itself. */
  async #isOrphan(name: string): Promise<boolean> {
    const madeFor = await this.#options.shelf.hostOf(name);
    if (madeFor === undefined) return false;
    const roster = this.#options.roster();
    const host = roster.hostOf(memberOf(name));
    return host === undefined ? !roster.has(madeFor) : host !== madeFor;
  }

  #authorize(host: string, member: string): void {
    if (this.#options.roster().hostOf(member) !== host)
      throw new PgorbitError(
        'permission',
        `host ${host} may not attach the image of ${member}, which is not one of its members`,
      );
  }

  #ticketOf(member: string): string {
    return `${this.#options.run} ${this.#served.get(member) ?? 0}`;
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => undefined);
    return result;
  }
}
