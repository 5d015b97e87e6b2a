/** The table of views. Each is exported under its name in `VIEW_IDS`. */

// The health, and who does what.
export { overview } from './overview/overview.tsx';

// shards: coordinators, datanodes and tables.

// events: what happened.

// storage: volumes, the archive and backups.

// branches: writable copies of the cluster.

// actions: what an operator can do.

// member: one member, at `#member/NAME`.
