/**
 * The cluster's documents as this agent knows them. A watch on the state store keeps them up to
 * date.
 */
import type { ClusterDocument } from '../model/api.ts';
import type { AgentsDocument } from './membership/directory.ts';
import type { AuthorityDocument } from './identity/authority-document.ts';
import type { RevokedDocument } from './identity/revoked.ts';
import type { TokensDocument } from './identity/tokens.ts';
import type { ChangeDocument } from '../model/change.ts';
import type { GroupRecord } from '../model/record.ts';
import type { SecretsDocument } from '../model/spec.ts';
import type { SiteDocument } from '../model/site.ts';
import {
  AGENTS_KEY,
  AUTHORITY_KEY,
  CHANGE_KEY,
  groupKey,
  LOCK_KEY,
  REVOKED_KEY,
  SECRETS_KEY,
  SITE_KEY,
  SPEC_KEY,
  TOKENS_KEY,
  type StateStore,
} from '../consensus/store.ts';

export interface RecordAt {
  revision: number;
  record: GroupRecord;
}

interface LockDocument {
  holder: string;
  command: string;
}

export class ClusterView {
  cluster: { revision: number; document: ClusterDocument } | null = null;
  change: { revision: number; document: ChangeDocument } | null = null;
  secrets: SecretsDocument | null = null;
  /** Null if the cluster has no other site. */
  site: { revision: number; document: SiteDocument } | null = null;
  agents: AgentsDocument | null = null;
  authority: AuthorityDocument | null = null;
  tokens: TokensDocument | null = null;
  revoked: RevokedDocument | null = null;
  /** `seenAt` is the monotonic time at which this agent learned of this revision. */
  lock: (LockDocument & { revision: number; seenAt: number }) | null = null;
  readonly groups = new Map<string, RecordAt>();
  readonly #unwatch: () => void;

  /** @param onChange is called after each change of any document. */
  constructor(store: StateStore, onChange: () => void) {
    this.#unwatch = store.watch('', (change) => {
      this.#take(change.key, change.revision, change.value);
      onChange();
    });
  }

  close(): void {
    this.#unwatch();
  }

  #take(key: string, revision: number, value: unknown): void {
    if (key === SPEC_KEY)
      this.cluster = value === null ? null : { revision, document: value as ClusterDocument };
    else if (key === CHANGE_KEY)
      this.change = value === null ? null : { revision, document: value as ChangeDocument };
    else if (key === SECRETS_KEY) this.secrets = value as SecretsDocument | null;
    else if (key === SITE_KEY)
      this.site = value === null ? null : { revision, document: value as SiteDocument };
    else if (key === AGENTS_KEY) this.agents = value as AgentsDocument | null;
    else if (key === AUTHORITY_KEY) this.authority = value as AuthorityDocument | null;
    else if (key === TOKENS_KEY) this.tokens = value as TokensDocument | null;
    else if (key === REVOKED_KEY) this.revoked = value as RevokedDocument | null;
    else if (key === LOCK_KEY)
      this.lock =
        value === null ? null : { ...(value as LockDocument), revision, seenAt: performance.now() };
    else if (key.startsWith(groupKey(''))) {
      const group = key.slice(groupKey('').length);
      if (value === null) this.groups.delete(group);
      else this.groups.set(group, { revision, record: value as GroupRecord });
    }
  }
}
