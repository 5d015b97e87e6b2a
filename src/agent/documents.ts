/**
 * The cluster's documents as this agent knows them. A watch on the state store keeps them up to
 * date.
 */
import type { ClusterDocument } from '../model/api.ts';
import type { ChangeDocument } from '../model/change.ts';
import type { ChangesOfPrimary } from '../model/live.ts';
import type { LockOut } from '../model/lock-out.ts';
import type { NotifyDocument } from '../model/notify.ts';
import type { GroupRecord } from '../model/record.ts';
import type { SecretsDocument } from '../model/spec.ts';
import type { SiteDocument } from '../model/site.ts';
import {
  AGENTS_KEY,
  AUTHORITY_KEY,
  CHANGE_KEY,
  CONSOLE_KEY,
  DEPARTED_KEY,
  groupKey,
  LOCK_KEY,
  LOCK_OUTS_KEY,
  NOTIFY_KEY,
  primariesKey,
  REVOKED_KEY,
  SECRETS_KEY,
  SITE_KEY,
  SPEC_KEY,
  TOKENS_KEY,
  type StateStore,
} from '../consensus/store.ts';
import {
  decodeDocument,
  type AuthorityDocument,
  type AgentsDocument,
  type DepartedDocument,
  type TokensDocument,
  type RevokedDocument,
  type LockDocument,
  type LockOutsDocument,
} from '../contract/documents.ts';
import type { ConsoleDocument } from '../contract/console.ts';
import { toReport, type ErrorReport } from '../system/errors.ts';

export interface RecordAt {
  revision: number;
  record: GroupRecord;
}

const ESSENTIAL: ReadonlySet<string> = new Set([SPEC_KEY, SECRETS_KEY, SITE_KEY, AGENTS_KEY]);

export class ClusterView {
  /** While there is a lock-out, the document says `stopped`, whatever is stored. */
  cluster: { revision: number; document: ClusterDocument } | null = null;
  #storedCluster: ClusterView['cluster'] = null;
  lockOuts: LockOutsDocument | null = null;
  /** A lock-out that this agent has found, and that the cluster's state may not have yet. */
  #found: LockOut | null = null;
  readonly #onChange: () => void;
  change: { revision: number; document: ChangeDocument } | null = null;
  secrets: SecretsDocument | null = null;
  notify: { revision: number; document: NotifyDocument } | null = null;
  /** Null if the cluster has no other site. */
  site: { revision: number; document: SiteDocument } | null = null;
  /** The document of a site that is detached, until it is cut off from other systems. */
  detachedSite: ClusterView['site'] = null;
  agents: AgentsDocument | null = null;
  authority: AuthorityDocument | null = null;
  tokens: TokensDocument | null = null;
  console: ConsoleDocument | null = null;
  revoked: RevokedDocument | null = null;
  departed: DepartedDocument | null = null;
  /** `seenAt` is the monotonic time at which this agent learned of this revision. */
  lock: (LockDocument & { revision: number; seenAt: number }) | null = null;
  readonly groups = new Map<string, RecordAt>();
  readonly #changes = new Map<string, ChangesOfPrimary & { revision: number }>();
  /** By group; one whose primary has never changed has no entry. */
  readonly changes: ReadonlyMap<string, ChangesOfPrimary & { revision: number }> = this.#changes;
  /**
   * The documents that can't be decoded, by key. The view keeps their last readable revision, so a
   * lease goes on being renewed and no write that is based on them succeeds.
   */
  readonly #unreadable = new Map<string, ErrorReport>();
  readonly #unwatch: () => void;

  /**
   * @param onChange is called after each change of any document
   * @param onUnreadable is called when a document can no longer be read
   */
  constructor(
    store: Pick<StateStore, 'watch'>,
    onChange: () => void,
    onUnreadable: (error: ErrorReport) => void = () => undefined,
  ) {
    this.#onChange = onChange;
    this.#unwatch = store.watch('', ({ key, revision, value }) => {
      try {
        this.#take(key, revision, decodeDocument(key, value));
        if (key === SPEC_KEY || key === LOCK_OUTS_KEY) this.#applyLockOut();
        this.#unreadable.delete(key);
      } catch (error) {
        if (!this.#unreadable.has(key)) onUnreadable(toReport(error));
        this.#unreadable.set(key, toReport(error));
      }
      onChange();
    });
  }

  /** Null unless the cluster was declared lost, and nobody has overruled that. */
  get lockOut(): LockOut | null {
    const found = this.#found && !this.isOverruled(this.#found) ? this.#found : null;
    return this.lockOuts?.inForce ?? found;
  }

  isOverruled({ signature }: LockOut): boolean {
    return this.lockOuts?.overruled.includes(signature) === true;
  }

  /** Takes a lock-out that this agent has found; null withdraws it. */
  assumeLockOut(found: LockOut | null): void {
    this.#found = found;
    this.#applyLockOut();
    this.#onChange();
  }

  #applyLockOut(): void {
    const stored = this.#storedCluster;
    this.cluster =
      stored !== null && this.lockOut !== null
        ? { ...stored, document: { ...stored.document, stopped: true } }
        : stored;
  }

  /** Whether `pgorbit pause` is in force. */
  get isPaused(): boolean {
    return [...this.groups.values()].some(({ record }) => record.pausedSince !== undefined);
  }

  isReadable(key: string): boolean {
    return !this.#unreadable.has(key);
  }

  /**
   * Why nothing may be decided or done for a group, or without `group` for the whole cluster: a
   * document on which that depends can't be read. Null if there is no such reason.
   */
  obstacle(group?: string): ErrorReport | null {
    for (const [key, error] of this.#unreadable) {
      const ofGroup = group === undefined ? key.startsWith(groupKey('')) : key === groupKey(group);
      if (ofGroup || ESSENTIAL.has(key)) return error;
    }
    return null;
  }

  /** Whether the site is detached, and the group has yet to be cut off from other systems. */
  awaitsCutOff(group: string): boolean {
    const site = this.detachedSite?.document;
    return site !== undefined && site.cutOffGroups?.includes(group) !== true;
  }

  close(): void {
    this.#unwatch();
  }

  #take(key: string, revision: number, value: unknown): void {
    if (key === SPEC_KEY)
      this.#storedCluster =
        value === null ? null : { revision, document: value as ClusterDocument };
    else if (key === LOCK_OUTS_KEY) this.lockOuts = value as LockOutsDocument | null;
    else if (key === CHANGE_KEY)
      this.change = value === null ? null : { revision, document: value as ChangeDocument };
    else if (key === NOTIFY_KEY)
      this.notify = value === null ? null : { revision, document: value as NotifyDocument };
    else if (key === SECRETS_KEY) this.secrets = value as SecretsDocument | null;
    else if (key === SITE_KEY) {
      const site = value === null ? null : { revision, document: value as SiteDocument };
      [this.site, this.detachedSite] = site?.document.isDetached ? [null, site] : [site, null];
    } else if (key === AGENTS_KEY) this.agents = value as AgentsDocument | null;
    else if (key === AUTHORITY_KEY) this.authority = value as AuthorityDocument | null;
    else if (key === TOKENS_KEY) this.tokens = value as TokensDocument | null;
    else if (key === CONSOLE_KEY) this.console = value as ConsoleDocument | null;
    else if (key === REVOKED_KEY) this.revoked = value as RevokedDocument | null;
    else if (key === DEPARTED_KEY) this.departed = value as DepartedDocument | null;
    else if (key === LOCK_KEY)
      this.lock =
        value === null ? null : { ...(value as LockDocument), revision, seenAt: performance.now() };
    else if (key.startsWith(primariesKey(''))) {
      const group = key.slice(primariesKey('').length);
      if (value === null) this.#changes.delete(group);
      else this.#changes.set(group, { ...(value as ChangesOfPrimary), revision });
    } else if (key.startsWith(groupKey(''))) {
      const group = key.slice(groupKey('').length);
      if (value === null) this.groups.delete(group);
      else this.groups.set(group, { revision, record: value as GroupRecord });
    }
  }
}
