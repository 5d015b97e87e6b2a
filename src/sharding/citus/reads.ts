/** Finds the statements that can get consistent snapshots without the risk of a serialization failure. Pure. */
import type { Traits } from '../../router/sql/traits.ts';
import { callsIn, type Routines } from '../catalog/routines.ts';
import type { Analysis } from '../plan/analysis.ts';
import { CHANGES } from '../plan/inspect.ts';
import { kindOf, tryParse, walk } from '../plan/tree.ts';
import { codeBehind, type Names } from './stored-code.ts';

const QUERIES = /^(?:Select|Copy|DeclareCursor|CreateTableAs|RefreshMatView)Stmt$/;
/** The words of code that may change or lock rows. */
const WRITES =
  /\b(?:insert|update|delete|merge|truncate|lock|copy|execute|create|alter|drop|for\s+(?:key\s+)?share)\b/i;
/** Functions that write, or after whose wait a function has to see the latest rows. */
const NEEDS_LATEST =
  /advisory|^lo_|^lowrite$|^(?:citus|master|run_command)_|distribute|_shard|^create_reference_table$/;
/** Code that sleeps may be waiting for a new row. */
const SLEEPS = /\bpg_sleep/i;
const LOCKS_ROWS = /\bFOR (?:NO KEY UPDATE|UPDATE|KEY SHARE|SHARE) OF\b/;

const known = new WeakMap<Analysis, boolean>();

/** Whether a statement may read several shards, and neither changes nor locks rows. */
export function readsShards(text: string, analysis: Analysis, tables: Names): boolean {
  let found = known.get(analysis);
  if (found === undefined) known.set(analysis, (found = search(text, analysis, tables)));
  return found;
}

function search(text: string, analysis: Analysis, tables: Names): boolean {
  if (analysis.kind === 'routed' && analysis.pins.length === 0) return false;
  if (analysis.kind === 'gtm' && !/refresh/i.test(text)) return false;
  const statement = tryParse(text);
  if (statement == null || !QUERIES.test(kindOf(statement))) return false;
  // With CONCURRENTLY, it changes the rows of the view.
  if ('RefreshMatViewStmt' in statement) return statement.RefreshMatViewStmt.concurrent !== true;
  let writes = false;
  walk([statement], (kind, fields) => {
    writes ||= CHANGES.has(kind) || 'lockingClause' in fields || fields['is_from'] === true;
  });
  if (writes || analysis.kind === 'gtm') return false;
  const { routines } = tables;
  const { bodies, views } = codeBehind(text, tables, []);
  const all = [text, ...bodies, ...views];
  const isBuiltIn = (name: string): boolean =>
    routines.named(name).length === 0 && routines.isVolatile(name);
  return (
    !bodies.some((body) => WRITES.test(body) || SLEEPS.test(body)) &&
    !views.some((query) => LOCKS_ROWS.test(query)) &&
    !all.flatMap(callsIn).some((name) => NEEDS_LATEST.test(name) && isBuiltIn(name)) &&
    all.some((code) => routines.namesTables(code))
  );
}

/** Whether the rest of a transaction can't tell that this query has run in another one. */
export const leavesNothing = (analysis: Analysis, traits: Traits, routines: Routines): boolean =>
  (analysis.kind === 'planned' || analysis.kind === 'routed') &&
  analysis.time === null &&
  analysis.draws === null &&
  !analysis.runsCode &&
  traits.reads &&
  !routines.needGtm(traits.functions);
