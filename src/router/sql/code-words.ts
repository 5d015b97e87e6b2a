/**
 * Searches SQL that is not parsed for what it may do to its session: stored code, DO blocks, and
 * statements that the parser can't take. Values always come from the server. The text only supplies
 * the names of custom settings, which a server cannot list, and ties the session if it hides one. Pure.
 */
import { SOME_NAME, unfold, type Unfolded } from './dynamic-sql.ts';

export interface Findings {
  /** The settings that it changes and that `pg_settings` does not show: `role`, and `app.tenant`. */
  customSettings: readonly string[];
  /** The custom settings that it reads under a name which it spells out. */
  readsSettings: readonly string[];
  /** Whether it may change further custom settings, if only for the transaction. */
  hidesSettings: boolean;
  /** Why the session needs its connection afterwards, although no query would reveal that. */
  tie: string | null;
  /**
   * Whether it takes a lock that no other server would see, leaves what can't be moved, or reads what
   * differs on a replica.
   */
  needsPrimary: boolean;
}

export const COMPUTED = 'a setting whose name was computed';
export const DYNAMIC = 'run dynamic SQL, which may have changed any setting';
export const LOADED = 'used LOAD';
/** Built-in functions that run their argument as a query. */
export const RUNS_QUERY = /\b(?:query_to_xml\w*|ts_stat)\b/;
export const SEEDED = 'used setseed()';
export const IN_PROCESS = 'used a function that keeps something in its server process';
/** The functions for IN_PROCESS. A slot may be temporary. */
export const KEEP_IN_PROCESS =
  /\b(?:pg_replication_origin_session_setup|pg_(?:create|copy)_\w{1,9}_replication_slot|pg_backup_start|dblink_connect(?:_u)?)\b/i;
/** Views and functions with which a replica would describe itself instead of the database. */
export const DIFFER_ON_REPLICA =
  /\bpg_(?:stat_|statio_|locks\b|sequence(?:s\b|_last_value)|replication_|(?!column)\w{1,20}_size\b)/i;

/**
 * White space and comments within a match. The scanner can't remove them first, because it is not
 * known where this text's strings end. The pattern is bounded, so that no text takes long.
 */
const BLANK = String.raw`(?:\s|/\*(?:[^*/]|\*(?!/)|/(?!\*)){0,500}\*/|--[^\n]{0,500}\n)`;
const GAP = `${BLANK}{0,200}`;
const NOISE = new RegExp(`"|${BLANK}`, 'g');
const WORD = String.raw`(?:[\w$\u0080-\uffff]{1,200}|"[^"]{1,200}")`;
const SET = new RegExp(
  String.raw`\bset\b${GAP}(?:(session|local)\b${GAP})?(${WORD}(?:${GAP}\.${GAP}${WORD}){0,9})( ?&)?`,
  'gi',
);
const SET_CONFIG = new RegExp(
  String.raw`\bset_config"?${GAP}\(${GAP}(?:'+([^'\\]{1,200})'+(?: ?: ?: ?\w+)?${GAP},)?`,
  'gi',
);
const READS_SETTING = new RegExp(
  String.raw`\bcurrent_setting"?${GAP}\(${GAP}'+([^'\\]{1,200})'+(?: ?: ?: ?\w+)?${GAP}[,)]|\bshow (\w+ \. [\w .]{1,200}?) (?:;|into)`,
  'gi',
);
/** Where a statement begins in unfolded code. */
const BEGINNING = String.raw`(?:^|; |\b(?:begin|then|else|loop) )`;
const SETS_SOME_NAME = new RegExp(
  String.raw`${BEGINNING}set (local )?(?:(?!to |= |; )\S+ ){0,9}?${SOME_NAME}`,
  'g',
);
const SETS_FOR_SESSION = new RegExp(
  `${BEGINNING}(?:re)?set (?!local |constraints |transaction |[:=])`,
);
const LOADS = new RegExp(`${BEGINNING}load ['$]`);
const NEEDS_PRIMARY =
  /advisory_|pg_export_snapshot|\bwith\s+hold\b|(?:^|[;$']|\bbegin|\bthen|\belse|\bloop)\s{0,200}(?:lock|prepare)\s/i;

const HAS_CODE = /\b(?:do|load)\s{0,200}(?:e?'(?![,)])|u&|\$|language\b|--|\/\*)/i;
const CALL = /(\b[a-z_][\w$]{0,62}|"[^"]{1,63}")\s{0,20}\(/gi;
const MOST_CALLS = 200;

/**
 * For a statement whose strings may end elsewhere than they seem to. They are searched too, so the
 * answer errs towards too much.
 */
export function findingsInText(text: string): Findings {
  // Most long texts are data.
  if (!HAS_CODE.test(text)) return findingsIn({ text, isComplete: true });
  const code = unfold(text);
  return findingsIn({ ...code, text: `${code.text} ; ${text}` });
}

export function findingsIn({ text, isComplete }: Unfolded): Findings {
  const names = new Set<string>();
  let tie = isComplete && !RUNS_QUERY.test(text) ? null : DYNAMIC;
  let hidesSettings = tie !== null;
  const hide = (isLocal: boolean): void => {
    hidesSettings = true;
    if (!isLocal) tie ??= COMPUTED;
  };
  for (const [, local] of text.matchAll(SETS_SOME_NAME)) hide(local !== undefined);
  for (const [, scope, written, isEscaped] of text.matchAll(SET))
    if (isEscaped !== undefined) hide(scope?.toLowerCase() === 'local');
    else if (!written!.includes(SOME_NAME)) names.add(written!.replaceAll(NOISE, '').toLowerCase());
  for (const { 0: call, 1: name, index } of text.matchAll(SET_CONFIG))
    if (name !== undefined && !name.includes('\ufffd')) names.add(name.toLowerCase());
    else hide(tie !== null || endsWithTrue(text, index + call.length));
  const found = settingsOf(names);
  tie ??= found.tie;
  // These come last, because DISCARD ALL does not undo them.
  if (/\bsetseed\b/i.test(text)) tie = SEEDED;
  if (LOADS.test(text)) tie = LOADED;
  if (KEEP_IN_PROCESS.test(text)) tie = IN_PROCESS;
  return {
    customSettings: found.customSettings,
    readsSettings: customAmong(
      text.matchAll(READS_SETTING).map(([, name, shown]) => name ?? shown!.replaceAll(' ', '')),
    ),
    hidesSettings,
    tie,
    needsPrimary: tie !== null || NEEDS_PRIMARY.test(text) || DIFFER_ON_REPLICA.test(text),
  };
}

/** Whether code spells out a change of a setting that outlasts the transaction. */
export const setsForSession = ({ text }: Unfolded): boolean =>
  SETS_FOR_SESSION.test(text) ||
  [...text.matchAll(SET_CONFIG)].some((call) => !endsWithTrue(text, call.index + call[0].length));

/** NAMEDATALEN - 1 of PostgreSQL. */
const NAME_LENGTH = 63;

/** All that may be the name of a relation, a function, a type or an operator, also in strings. */
export function namesIn(text: string): string[] {
  const folded = text.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
  const words = folded.match(/[a-z_\u0080-\uffff][\w$\u0080-\uffff]*|[-+*/<>=~!@#%^&|`?]+/g) ?? [];
  // A stray quote in a comment would shift the pairs, so take the text between any two quotes.
  const quoted = text.split('"').filter(({ length }) => length > 0 && length <= NAME_LENGTH);
  return [...new Set([...words, ...quoted])].filter((name) => !name.includes('\ufffd'));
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
export function settingsOf(names: Iterable<string>): Pick<Findings, 'customSettings' | 'tie'> {
  const customSettings = [...names].filter((name) => name.includes('.') || name === 'role');
  const isSeeded = [...names].includes('seed');
  const isMisread = customSettings.some((name) => /[^ -~]/.test(name));
  return { customSettings, tie: isSeeded ? SEEDED : isMisread ? COMPUTED : null };
}

/** For Findings.readsSettings. */
export const customAmong = (names: Iterable<string>): string[] =>
  [...new Set(names)].flatMap((name) => (name.includes('.') ? name.toLowerCase() : []));

/** Whether the last of the arguments that begin at `from` is `true`. */
function endsWithTrue(text: string, from: number): boolean {
  const rest = text.slice(from, from + 1_000);
  let depth = 1;
  for (const { 0: sign, index } of rest.matchAll(/'[^']*'|[()]/g)) {
    depth += sign === '(' ? 1 : sign === ')' ? -1 : 0;
    if (depth === 0) return /,\s*(?:is_local\s*= ?>\s*)?true\s*$/i.test(rest.slice(0, index));
  }
  return false;
}
