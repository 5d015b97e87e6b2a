/** All that the rest of pgorbit may use of the router. */
export { ADMIN_DATABASE, AGENT_APPLICATION, CHECK_APPLICATION } from './admin.ts';
export { PREDECESSOR } from './channel.ts';
export { AccessRules, type Catalog, type Stranger } from './login/access.ts';
export { CUT_OFF_MS, FAILOVER_MS } from './login/outage.ts';
export { readyLine } from './ready.ts';
export { ROOM_SQL } from './servers/probe.ts';
export { isUnreachable } from './servers/refusals.ts';
