/** Leads from the codes of reasons, problems and alerts to the sections of the troubleshooting page. */
import { handlingOf } from './health.ts';

export const RUNBOOK_PAGE = 'docs/troubleshooting.md';

/**
 * The anchors of the sections, a cause before what it can cause. Each has the codes of its problems
 * and alerts. A reason names its section in its own row.
 */
export const RUNBOOKS = {
  'the-cluster-was-declared-lost': [],
  'certificates-are-not-valid': [],
  'two-machines-are-lost': [],
  'a-full-disk': ['disk-full', 'disk-low', 'wal-limit-too-high'],
  'a-read-only-disk': ['disk-read-only'],
  'the-wraparound': ['wraparound'],
  'one-machine-is-lost': ['host-unreachable'],
  'a-link-is-broken': [],
  'too-many-connections': ['clients-refused', 'replicas-refused'],
  'ceph-is-in-trouble': ['storage-slow', 'storage-full', 'tablespace-outside'],
  'no-writes': ['group-down', 'disk-stalled', 'commits-stalled', 'storage-silent', 'read-only'],
  'after-a-failover': ['failover', 'wal-lost'],
  'after-a-crash': ['server-crashed'],
  'a-replica-is-behind': ['replay-paused'],
  'a-member-does-not-run': [
    'member-down',
    'former-settings',
    'settings-unreadable',
    'setting-harmful',
    'access-rule-invalid',
    'fence-unavailable',
    'image-deleted',
    'page-damaged',
    'wal-folder-lost',
    'wal-not-moved',
    'composite-values-stale',
    'sort-order-changed',
  ],
  'a-consumer-is-stuck': ['slot-at-risk', 'slot-lost', 'slot-left-over'],
  'archiving-fails': [],
  'a-backup-fails': ['backup-failing', 'test-restore-failed'],
  'locks-and-old-transactions': [],
  'a-port-is-closed': [],
  'the-other-site-does-not-answer': [],
  'a-clock-is-wrong': [],
  'a-certificate-expires': [],
  'a-change-does-not-end': [],
} as const satisfies Record<string, readonly string[]>;
export type Runbook = keyof typeof RUNBOOKS;

/** The links for these codes, the most fundamental first. A code that needs no person has none. */
export const runbooksOf = (codes: readonly string[]): string[] =>
  Object.entries(RUNBOOKS)
    .filter(([anchor, own]: [string, readonly string[]]) =>
      codes.some((code) => own.includes(code) || handlingOf(code)?.runbook === anchor),
    )
    .map(([anchor]) => `${RUNBOOK_PAGE}#${anchor}`);
