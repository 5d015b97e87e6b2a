/** What an agent and its backup processes tell each other. */
import type { ArchiveStatus, ClusterDocument, StatusDocument } from '../../model/api.ts';
import type { RepositorySpec, SecretsDocument } from '../../model/spec.ts';
import type { ErrorReport } from '../../system/errors.ts';
import type { Calls } from '../../common/api/calls.ts';
import type { DueBackup } from '../../decide/cluster/backups.ts';
import type { BackupStatus, BackupSurvey, BackupTask, MarksStatus } from '../../model/backups.ts';
import type { PageCheck } from '../../model/report.ts';
import type { EventDraft } from '../../system/event.ts';

export type BackupCall = 'POST /v1/backup' | 'GET /v1/backups';

/** The input of the backup process, which has no certificate and so can't query the agents. */
export interface KnownCluster {
  home: string;
  cluster: string;
  clusterId: string;
  authorities: string;
  status: StatusDocument;
  document: ClusterDocument;
  secrets: SecretsDocument;
}

export interface BackupJob extends KnownCluster {
  call: BackupCall;
  request: Calls['POST /v1/backup']['request'];
}

/** It needs no status, because what can be restored matters most when there is no leader. */
export interface WindowJob extends Pick<KnownCluster, 'home' | 'cluster' | 'document'> {
  group: string;
  systemIdentifier: string;
}

export type BackupResult = ({ answer: object } | { error: ErrorReport }) & {
  checks: Calls['POST /v1/page-check']['request'][];
};

/** What the process is told when it starts, and again whenever something has changed. */
export interface ScheduleOrders extends KnownCluster {
  group: string;
  systemIdentifier: string;
  /** Those of a gtm. One that is still being created has no identifier. */
  datanodes: { name: string; systemIdentifier: string | null }[];
  /** The one repository that the process serves, and the state of its archiver. */
  repository: Required<RepositorySpec>;
  archiver: ArchiveStatus;
  /** Whether WAL has ever been archived to the repository. Until then it need not exist. */
  hasBegun: boolean;
  /** See `ArchiveRecord.needsBackup`. */
  needsBackup: boolean;
  /** The tasks that must not begin now. */
  held: BackupTask[];
  /** How many backups in a row have failed. */
  failures: number;
  /** What the previous process has last said about this. */
  exposedSince: number | null;
  /** Grows whenever the archive is to be read again. A survey says which number it has followed. */
  looks: number;
  /** The last segments that commands have found damaged, in this repository or another. */
  suspects: string[];
}

export type ScheduleNews =
  /** `exposedSince`: since when no backup leads to the present. */
  | { survey: BackupSurvey; due: DueBackup | null; exposedSince: number | null; looks: number }
  | { marks: MarksStatus }
  | { running: BackupStatus['running'] }
  | { ended: BackupTask; error: ErrorReport | null }
  /** Another process holds a lock. That is no failure. */
  | { waiting: BackupTask; error: ErrorReport }
  | { event: EventDraft }
  | { check: PageCheck & { group: string } };
