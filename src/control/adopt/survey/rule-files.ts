/**
 * Reads pg_hba.conf or pg_ident.conf with all files that it refers to, as tokenize_auth_file() in
 * PostgreSQL's src/backend/libpq/hba.c does. The view pg_hba_file_rules would be simpler, but it
 * does not tell the keyword `all` from a role named "all".
 */
import { dirname, join, resolve } from 'node:path/posix';
import { PgorbitError } from '../../../system/errors.ts';

/** The files of the source's machine. */
export interface RemoteFiles {
  /** Null if the file does not exist. */
  read(path: string): Promise<string | null>;
  list(folder: string): Promise<string[]>;
}

/** The fields of a line, each with its comma-separated words. A word keeps its quotation marks. */
export type Fields = string[][];

/** CONF_FILE_MAX_DEPTH. */
const DEEPEST = 10;

export const unquoted = (word: string): string =>
  word.replaceAll(/"((?:[^"]|"")*)"/g, (_, inner: string) => inner.replaceAll('""', '"'));

/** The lines of a file without comments, and with continued lines joined. Pure. */
export function linesOf(text: string): Fields[] {
  return text
    .replaceAll(/\\\r?\n/g, '')
    .split(/\r?\n/)
    .map((line) => {
      const fields: Fields = [];
      let listGoesOn = false;
      for (const [, word, comma] of line.matchAll(/[ \t,]*((?:"[^"]*"?|[^ \t,"#])+)(,?)/gy)) {
        if (listGoesOn) fields.at(-1)!.push(word!);
        else fields.push([word!]);
        listGoesOn = comma === ',';
      }
      return fields;
    })
    .filter((fields) => fields.length > 0);
}

/** Throws `operation-failed` if a file is missing, or if files include each other. */
export async function readRules(files: RemoteFiles, path: string, depth = 0): Promise<Fields[]> {
  const text = depth > DEEPEST ? null : await files.read(path);
  if (text === null)
    throw new PgorbitError(
      'operation-failed',
      `${path} on the source ${depth > DEEPEST ? 'is included too deeply' : 'does not exist'}`,
      { hint: 'correct the rules there; the view pg_hba_file_rules shows the errors' },
    );
  const near = (name: string): string => resolve(dirname(path), unquoted(name));
  const rules: Fields[] = [];
  for (const line of linesOf(text)) {
    const [[directive] = [], [name] = []] = line;
    if (line.length === 2 && /^include(_if_exists|_dir)?$/.test(directive!)) {
      for (const file of await included(files, directive!, near(name!)))
        rules.push(...(await readRules(files, file, depth + 1)));
      continue;
    }
    const fields: Fields = [];
    for (const field of line) {
      const words: string[] = [];
      for (const word of field)
        if (/^@./.test(word))
          words.push(...(await readRules(files, near(word.slice(1)), depth + 1)).flat(2));
        else words.push(word);
      // PostgreSQL, too, drops a field that an empty file leaves without a word.
      if (words.length > 0) fields.push(words);
    }
    rules.push(fields);
  }
  return rules;
}

async function included(files: RemoteFiles, directive: string, path: string): Promise<string[]> {
  if (directive === 'include_dir')
    return (await files.list(path))
      .filter((name) => /^[^.].*\.conf$/.test(name))
      .sort()
      .map((name) => join(path, name));
  return directive === 'include' || (await files.read(path)) !== null ? [path] : [];
}
