/** What a branch needs of its agent. */
import type { Engine } from '../../engine/find.ts';
import type { ClusterDocument, StatusDocument } from '../../model/api.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import type { Account } from '../../system/account.ts';
import type { EventDraft } from '../../system/event.ts';
import type { Volume } from '../../volume/volume.ts';

export interface BranchContext {
  home: string;
  cluster: string;
  host: string;
  account: Account;
  /** @throws `operation-failed` while the agent does not know them */
  documents(): { document: ClusterDocument; secrets: SecretsDocument };
  recordOf(group: string): GroupRecord | undefined;
  /** The newest status; null without a leading agent. */
  status(): StatusDocument | null;
  engine(group: string): Promise<Engine>;
  /** Opens a volume of the manifest. */
  openVolume(name: string): Promise<Volume>;
  /** The cluster's certificate authorities, as PEM. */
  ca(): string;
  serverCertificate(): { cert: string; key: string } | null;
  tell(event: EventDraft): void;
}

/** Reports what the creation of a branch is doing. */
export type OnStep = (text: string, detail?: string) => void;
