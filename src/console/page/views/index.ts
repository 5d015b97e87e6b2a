/** The table of views. Each is exported under its name in `VIEW_IDS`. */

// The health, and who does what.
export { overview } from './overview/overview.tsx';

// Coordinators, datanodes and tables.
export { shards } from './shards/shards.tsx';

// What happened.
export { events } from './events/events.tsx';

// Volumes, the archive and backups.
export { storage } from './storage/storage.tsx';

// Writable copies of the cluster.
export { branches } from './branches/branches.tsx';

// What an operator can do.
export { actions } from './actions/actions.tsx';

// member: one member, at `#member/NAME`.
export { member } from './member/member.tsx';
