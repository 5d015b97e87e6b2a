/**
 * Searches SQL that is not parsed for what it may do to its session: stored code, DO blocks, and
 * statements that the parser can't take. Strings and comments are searched too, so the answers err
 * towards too much. Pure.
 */

export interface Findings {
  /** The settings that it changes and that `pg_settings` does not show: `role`, and `app.tenant`. */
  customSettings: readonly string[];
  /** Why the session needs its connection afterwards, although no query would reveal that. */
  tie: string | null;
  /**
   * Whether it takes a lock that no other server would see, leaves what can't be moved, or reads what
   * differs on a replica.
   */
  needsPrimary: boolean;
}

export const COMPUTED = 'a setting whose name was computed';
export const SEEDED = 'used setseed()';
export const IN_PROCESS = 'used a function that keeps something in its server process';
/** The functions for IN_PROCESS. A slot may be temporary. */
export const KEEP_IN_PROCESS =
  /\b(?:pg_replication_origin_session_setup|pg_(?:create|copy)_\w{1,9}_replication_slot|pg_backup_start|dblink_connect(?:_u)?)\b/i;
/** Views and functions with which a replica would describe itself instead of the database. */
export const DIFFER_ON_REPLICA =
  /\bpg_(?:stat_|statio_|locks\b|sequence(?:s\b|_last_value)|replication_|(?!column)\w{1,20}_size\b)/i;

/** Blanks and comments. They are bounded and match in only one way, so that no text takes long. */
const BLANK = String.raw`(?:\s|/\*(?:[^*/]|\*(?!/)|/(?!\*)){0,500}\*/|--[^\n]{0,500}\n)`;
const GAP = `${BLANK}{0,200}`;
const NOISE = new RegExp(`"|${BLANK}`, 'g');
const WORD = String.raw`(?:[\w$\u0080-\uffff]{1,200}|"[^"]{1,200}")`;
const SET = new RegExp(
  String.raw`\bset\b${GAP}(?:(session|local)\b${GAP})?(${WORD}(?:${GAP}\.${GAP}${WORD}){0,9})(&)?`,
  'gi',
);
const SET_CONFIG = new RegExp(
  String.raw`\bset_config"?${GAP}\(${GAP}(?:'+([^'\\]{1,200})'+(?:::\w+)?${GAP},)?`,
  'gi',
);
/** A string for EXECUTE that begins with SET, and ends or has a placeholder within the name. */
const SETS_DYNAMICALLY = /(?:execute|\(|=)\s{0,200}'set\s{1,200}(?:session\s+)?[\w.]{0,200}['%]/i;
const NEEDS_PRIMARY =
  /advisory_|pg_export_snapshot|\bwith\s+hold\b|(?:^|[;$']|\bbegin|\bthen)\s{0,200}(?:lock|prepare)\s/i;

const CALL = /(\b[a-z_][\w$]{0,62}|"[^"]{1,63}")\s{0,20}\(/gi;
const MOST_CALLS = 200;

export function findingsIn(text: string): Findings {
  const names = new Set<string>();
  let tie = SETS_DYNAMICALLY.test(text) ? COMPUTED : /\bsetseed\b/i.test(text) ? SEEDED : null;
  if (KEEP_IN_PROCESS.test(text)) tie = IN_PROCESS;
  for (const [, scope, written, isEscaped] of text.matchAll(SET)) {
    const name = written!.replaceAll(NOISE, '').toLowerCase();
    if (scope?.toLowerCase() === 'local') continue;
    if (isEscaped !== undefined) tie = COMPUTED;
    names.add(name);
  }
  for (const { 0: call, 1: name, index } of text.matchAll(SET_CONFIG)) {
    if (name !== undefined) names.add(name.toLowerCase());
    else if (tie === null && !endsWithTrue(text, index + call.length)) tie = COMPUTED;
  }
  const found = settingsOf(names);
  tie ??= found.tie;
  return {
    ...found,
    tie,
    needsPrimary: tie !== null || NEEDS_PRIMARY.test(text) || DIFFER_ON_REPLICA.test(text),
  };
}

/** The words before an opening parenthesis; null if there are too many to look them up. */
export function callsIn(text: string): string[] | null {
  const names = new Set<string>();
  for (const [, word] of text.matchAll(CALL)) {
    names.add(word!.startsWith('"') ? word!.slice(1, -1) : word!.toLowerCase());
    if (names.size > MOST_CALLS) return null;
  }
  return [...names];
}

/** Sorts out the names of settings that are set. A name that is not ASCII may have been misread. */
export function settingsOf(names: Iterable<string>): Omit<Findings, 'needsPrimary'> {
  const customSettings = [...names].filter((name) => name.includes('.') || name === 'role');
  const isSeeded = [...names].includes('seed');
  const isMisread = customSettings.some((name) => /[^ -~]/.test(name));
  return { customSettings, tie: isSeeded ? SEEDED : isMisread ? COMPUTED : null };
}

/** Whether the last of the arguments that begin at `from` is `true`. */
function endsWithTrue(text: string, from: number): boolean {
  const rest = text.slice(from, from + 1_000);
  let depth = 1;
  for (const { 0: sign, index } of rest.matchAll(/'[^']*'|[()]/g)) {
    depth += sign === '(' ? 1 : sign === ')' ? -1 : 0;
    if (depth === 0) return /,\s*(?:is_local\s*=>\s*)?true\s*$/i.test(rest.slice(0, index));
  }
  return false;
}
