/** Formats the errors of a manifest like a compiler. */
import { MOST_ERRORS, type ManifestError } from './problem.ts';
import { mayHaveSecret, withoutUrls } from '../model/conceal.ts';
import { displayWidth } from '../system/width.ts';

/** A longer line of the manifest is not shown. */
const LONGEST_LINE = 300;

export const countErrors = ({ length }: readonly ManifestError[], one = 'an error'): string =>
  length === 1 ? one : `${length < MOST_ERRORS ? '' : 'at least '}${length} errors`;

/**
 * For each error, prints `file:line:column`, the message and the key, the line of the manifest with
 * the place marked, and what is expected instead. The number of errors follows at the end. `text`
 * is the text of the manifest.
 */
export function formatErrors(errors: readonly ManifestError[], text: string): string {
  const lines = text.split(/\r?\n/);
  const gutter = String(Math.max(...errors.map((e) => e.line), 1)).length;
  const blocks = errors.map((error) => {
    const out = [
      `${error.file}:${error.line}:${error.column}: ${error.message}${error.key === '' ? '' : `  [${error.key}]`}`,
    ];
    // The URL of a webhook is a secret, even if it is too mistyped to be recognized.
    const written = lines[error.line - 1] ?? '';
    const isShown =
      written.length <= LONGEST_LINE && !/^notify\b/.test(error.key) && !mayHaveSecret(written);
    const line = isShown ? withoutUrls(written) : '';
    if (line.trim() !== '') {
      const before = line.slice(0, error.column - 1);
      out.push(`  ${String(error.line).padStart(gutter)} | ${line}`);
      out.push(
        `  ${' '.repeat(gutter)} | ${blank(before)}${'^'.repeat(displayWidth(line.slice(error.column - 1, error.column - 1 + error.length)) || 1)}`,
      );
    }
    if (error.expected !== '') out.push(`  ${' '.repeat(gutter)} = help: ${error.expected}`);
    return out.join('\n');
  });
  const files = new Set(errors.map((e) => e.file));
  return `${[...blocks, `${countErrors(errors, '1 error')} in ${[...files].join(', ')}`].join('\n\n')}\n`;
}

/**
 * Spaces with the same width as `text` on a terminal. Tabs are kept, so that the terminal expands
 * both lines in the same way.
 */
const blank = (text: string): string =>
  [...text].map((c) => (c === '\t' ? c : ' '.repeat(displayWidth(c)))).join('');
