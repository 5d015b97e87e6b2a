/**
 * Detects edits of files that pgorbit writes into a data directory. The first line of such a file
 * contains a checksum of the remaining lines, so any agent recognizes an edited file, even after a
 * restart or in a copy of the data directory.
 */
import { createHash } from 'node:crypto';

/** Prepends the checksum line, which tells people to edit `key` in the manifest instead. */
export function sealed(key: string, lines: readonly string[]): string {
  const text = lines.map((line) => `${line}\n`).join('');
  return `# Written by pgorbit, which undoes all changes. Use \`${key}\` in the manifest. Checksum: ${sumOf(text)}\n${text}`;
}

/**
 * The first release wrote pg_hba.conf and pg_ident.conf without a checksum, and its backups still
 * contain them. These are the exact forms that they had.
 */
const UNSEALED: readonly RegExp[] = [
  new RegExp(
    [
      '^# Written by pgorbit and overwritten by it\\.\n',
      'local\treplication\t(\\S+)\tscram-sha-256\n',
      'local\tall\tall\tscram-sha-256\n',
      '(?:host\treplication\t\\1\t(\\S+)\tscram-sha-256\nhost\tall\tall\t\\2\tscram-sha-256\n)+',
      'host\tall\tall\tall\tscram-sha-256\n$',
    ].join(''),
  ),
  /^# Written by pgorbit: nobody is mapped\.\n$/,
];

/** Whether the text differs from what pgorbit wrote. */
export function isEdited(text: string): boolean {
  const [, sum, rest] =
    /^# Written by pgorbit[^\n]* Checksum: ([0-9a-f]+)\n([^]*)$/.exec(text) ?? [];
  return rest === undefined ? !UNSEALED.some((form) => form.test(text)) : sum !== sumOf(rest);
}

const sumOf = (text: string): string =>
  createHash('sha256').update(text).digest('hex').slice(0, 16);
