/**
 * All that the rest of pgorbit may use of sharding. Nothing here loads the SQL parser, which is
 * large; `pgorbit sql` therefore imports plan/split-statements.ts by itself.
 */
export { SET_UP_CATALOG, SET_UP_GTM, SET_UP_NODES } from './catalog/catalog.sql.ts';
export { OwnerScope } from './catalog/owner-scope.ts';
export { REPAIR_SETTING, SET_UP_MOVES } from './catalog/datanode.sql.ts';
export { CHANNEL } from './catalog/definitions.sql.ts';
export { familyOf, placeExpression, type Distribution } from './catalog/distribution.ts';
export {
  holdDefinitions,
  listDatanodes,
  requireUnused,
  tablesOf,
  type PlacedTable,
} from './catalog/membership.ts';
export {
  areListed,
  confirmLocks,
  databasesOf,
  type Connect,
  type Primary,
  within,
} from './catalog/servers.ts';
export { asOwner, citusDatabases, registeredIn, unregister } from './citus/membership.ts';
export { hasCitus, markSharedObjects } from './citus/shared-objects.ts';
export { CITUS_GID, CitusUpkeep } from './citus/upkeep.ts';
export { activityOf, markMoment, type MarkedNode, type Moment } from './commit/mark.ts';
export { awaitedBarriers, postedMoments, postMoment } from './commit/mark-board.ts';
export { finishTransactions, forgetOutcomes, preparedOn } from './commit/recovery.ts';
export { DatanodeSetUp } from './compat.ts';
export { logAllSequences } from './execute/unlogged-sequences.ts';
export { onAll } from './nodes.ts';
export { SET_UP_CITUS_NODE } from './citus/catalog.sql.ts';
