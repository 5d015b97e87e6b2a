/** What a person may have meant by an unknown command or option. Pure. */
import { closest } from '../system/closest.ts';

/** The words of other tools, and what does their work here. */
const TASKS: readonly (readonly [words: string, hint: string])[] = [
  [
    'failover',
    '`pgorbit switchover` replaces a primary that runs, and `pgorbit promote MEMBER` one that has died and was not replaced automatically',
  ],
  [
    'create init initdb new apply',
    '`pgorbit up` creates or changes a cluster, and `pgorbit add` adds to one',
  ],
  [
    'user users role roles createuser database databases db createdb',
    '`pgorbit add database NAME` creates a database with its role, and the manifest has `roles` and `databases`',
  ],
  ['delete drop', '`pgorbit remove` removes a member, and `pgorbit destroy` the whole cluster'],
  ['list ls ps info members topology', '`pgorbit status` lists the members'],
  ['config settings show get show-config edit-config', '`pgorbit set` lists and changes settings'],
  ['connect dsn url', '`pgorbit psql` connects, and `pgorbit uri` prints a connection string'],
  [
    'flashback undelete undrop recover',
    '`pgorbit undo ls` finds a DROP or DELETE, and `pgorbit restore` goes back with all data',
  ],
  ['history', '`pgorbit events` lists what has happened'],
];

const SYNONYMS: readonly (readonly string[])[] = [
  ['rm', 'remove', 'delete', 'drop'],
  ['add', 'create', 'new'],
  ['--db', '--dbname'],
  ['--user', '--username', '--role'],
  ['--ca', '--sslrootcert', '--tls', '--ssl'],
];

export const hintForTask = (word: string): string | undefined =>
  TASKS.find(([words]) => words.split(' ').includes(word))?.[1];

const bare = (name: string): string => name.replace(/^-+/, '').toLowerCase();

/** The name among `known` of which `word` is a synonym, the beginning or a misspelling. */
export function meantBy(word: string, known: readonly string[]): string | undefined {
  const synonym = SYNONYMS.find((set) => set.includes(word))?.find((one) => known.includes(one));
  if (synonym !== undefined) return synonym;
  const typed = bare(word);
  const begun = known.filter((name) => bare(name).startsWith(typed));
  if (typed.length >= 3 && begun.length === 1) return begun[0];
  // A short word with another first letter is another word, as `top` is beside `stop`.
  const near = closest(
    typed,
    known.map(bare).filter((name) => typed.length > 4 || name[0] === typed[0]),
  );
  return known.find((name) => bare(name) === near);
}
