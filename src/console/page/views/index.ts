/** The table of views. Each is exported under its name in `VIEW_IDS`. */

// The health, and who does what.
export { overview } from './overview/overview.tsx';

// shards: coordinators, datanodes and tables.

// What happened.
export { events } from './events/events.tsx';

// storage: volumes, the archive and backups.

// Writable copies of the cluster.
export { branches } from './branches/branches.tsx';

// What an operator can do.
export { actions } from './actions/actions.tsx';

// member: one member, at `#member/NAME`.
export { member } from './member/member.tsx';
