/**
 * The kinds of event that this release records, in the order of docs/events.md. Scripts depend on
 * them, so none is ever renamed.
 */

/** The codes of a member's problems. The event that announces a problem has its code as the kind. */
// prettier-ignore
export const PROBLEM_CODES = [
  'wal-lost', 'page-damaged', 'disk-low', 'disk-full', 'disk-read-only', 'disk-stalled',
  'storage-silent', 'fence-unavailable', 'image-deleted', 'wraparound', 'clients-refused',
  'replicas-refused', 'replay-paused', 'read-only', 'wal-folder-lost', 'wal-limit-too-high',
  'wal-not-moved', 'workers-held', 'cron-jobs-failing', 'partial-copy', 'read-only-sessions',
  'commits-weakened', 'former-settings', 'settings-unreadable', 'setting-harmful',
  'setting-overridden', 'access-rule-invalid', 'password-unknown', 'slot-at-risk', 'slot-lost',
  'slot-incomplete', 'slot-left-over', 'composite-values-stale', 'storage-slow', 'storage-full',
  'tablespace-outside', 'sort-order-changed',
] as const;
export type ProblemCode = (typeof PROBLEM_CODES)[number];

// prettier-ignore
export const OTHER_KINDS = [
  // Loss of the primary
  'primary-lost', 'primary-hung', 'primary-full', 'primary-restart', 'primary-resumed',
  'commits-stalled', 'failover-withheld', 'primary-suspended', 'primary-continued',
  'primary-stopped', 'server-crashed',
  // Elections and promotions
  'elected', 'wal-needed', 'member-recalled', 'took-over', 'promoted', 'promotion-failed',
  'switchover', 'switchover-done', 'switchover-failed', 'promote', 'promote-done', 'promote-failed',
  'queries-canceled',
  // Lost commits and damaged data
  'commits-discarded', 'loss-accepted', 'wal-gap', 'primary-behind', 'pages-sound',
  // Members
  'group-created', 'member-added', 'attached', 'clone-note', 'member-joined', 'member-moved',
  'member-removed', 'member-stop', 'member-start', 'member-error', 'restart', 'restart-done',
  'restart-failed', 'stop-immediate', 'backend-ended', 'logger-ended', 'tablespace-placed',
  'tablespace-moved', 'voters-change', 'voters-changed', 'voters-back', 'datanode-removed',
  'citus-failed', 'router-failed',
  // Repairs
  'member-diverged', 'rewound', 'rewind-impossible', 'member-reinitialize', 'repair-withheld',
  'compacted', 'reclone', 'drain-cut', 'reclone-done', 'reclone-failed',
  // Disks and volumes
  'volume-space', 'problem-solved',
  // Connections and settings
  'xmin-released', 'setting-put-back', 'accounts-restored', 'drift-repaired', 'views',
  // Replication slots
  'logical-slots', 'unlogged-tables', 'switchover-withheld', 'slot-invalidated',
  // Archive and backups
  'archive-assigned', 'archive-streaming', 'archive-off', 'archive-error', 'archive-gap',
  'backup-done', 'backup-failed', 'backup-overdue', 'backup-pruned', 'backup-tested',
  'backup-test-failed',
  // Restores, branches and drills
  'restore-prepare', 'restore-verified', 'restore-unarchived', 'restore-switch', 'restore-done',
  'restore-failed', 'restore-discard', 'branch-created', 'branch-removed', 'branch-error', 'drill',
  // Major upgrades
  'upgrade-prepare', 'major-switch', 'upgrade-done', 'upgrade-failed', 'rehearsal-done',
  'rehearsal-failed', 'rollback-done', 'rollback-failed', 'files-reused', 'reuse-impossible',
  'upgrade-unreplicated', 'upgrade-left-undone', 'upgrade-finished',
  // Adoption
  'source-changed', 'source-slot', 'source-waits', 'source-stopped', 'adopted',
  // Sites
  'site-added', 'site-silent', 'site-answers', 'site-switchover', 'site-handed-over',
  'site-hand-over-failed', 'site-primary', 'site-promoted', 'site-promotion', 'site-standby',
  'group-demoted', 'leader-lost', 'site-detached', 'detaching',
  // Hosts and agents
  'host-joined', 'host-unreachable', 'host-reachable', 'host-stopping', 'hand-over-skipped',
  'host-lost', 'declared-lost', 'lock-out-overruled', 'host-retired', 'address-changed',
  'build-unfit', 'agent-restarted', 'agent-recovering', 'agent-recovered', 'agent-state-damaged',
  'document-unreadable', 'notify-failing', 'notify-refused', 'callback-failed',
  // Changes and operations
  'manifest-changed', 'change-failed', 'operation-begun', 'operation-done', 'operation-failed',
  'undo-copied', 'undo-complete', 'paused', 'resumed', 'statement-canceled', 'session-ended',
  // Credentials and logins
  'token-created', 'admin-joined', 'certificate-issued', 'password-set', 'role-password-changed',
  'passwords-replaced', 'passwords-kept', 'console-link-created', 'console-login', 'console-logout',
  'console-action', 'console-token-created', 'console-token-revoked', 'access-tightened',
] as const;

/** An event or a report of another release may have a kind that is not listed. */
export type EventKind = ProblemCode | (typeof OTHER_KINDS)[number];

/** The first words of a kind: `backup`, `backup-`, `backup-test`, and so on up to the whole kind. */
export type KindPrefix<Kind = EventKind> = Kind extends `${infer Word}-${infer Rest}`
  ? Word | `${Word}-` | `${Word}-${KindPrefix<Rest>}`
  : Kind;

/** Whether a kind begins with one of the prefixes. An unlisted kind of another release can, too. */
export const isOfFamily = (kind: EventKind, ...prefixes: KindPrefix[]): boolean =>
  prefixes.some((prefix) => kind.startsWith(prefix));
