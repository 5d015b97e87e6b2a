/**
 * Converts the errors that zod finds in the structure of a manifest to messages: one for each
 * mistake, and for a union only those of the variant that was probably meant.
 */
import type { z } from 'zod';
import { firstProblems, MOST_ERRORS, type Problem, valueAt, inValue } from './problem.ts';
import { ManifestSchema } from './schema.ts';
import { closest } from '../system/closest.ts';
import { describe, suggest } from './words.ts';

type Issue = z.core.$ZodIssue;

/** Returns the errors in the structure of a manifest. */
export function checkStructure(raw: unknown): Problem[] {
  const result = ManifestSchema.safeParse(raw);
  if (result.success) return [];
  // Up to half of these are left out below.
  const problems = firstProblems(
    result.error.issues.map((issue) => () => problemsOf(issue, [], raw)),
    2 * MOST_ERRORS,
  );
  // A misspelt key also causes an error about a missing key. Report only one of them.
  const meant = new Set(
    problems.flatMap((p) =>
      p.meant === undefined ? [] : [JSON.stringify([...p.path.slice(0, -1), p.meant])],
    ),
  );
  return problems.filter(
    (p) => !(meant.has(JSON.stringify(p.path)) && valueAt(raw, p.path) === undefined),
  );
}

/** An enum reports a value of another type as one more unknown word. */
const rejectsType = ({ code, path }: Issue, value: unknown): boolean =>
  path.length === 0 &&
  (code === 'invalid_type' || (code === 'invalid_value' && typeof value !== 'string'));

function nameOf(path: readonly (string | number)[]): string {
  const last = path.at(-1);
  if (typeof last === 'number') return `entry ${last + 1} of ${nameOf(path.slice(0, -1))}`;
  return last === undefined ? 'the manifest' : `\`${last}\``;
}

function problemsOf(issue: Issue, base: (string | number)[], raw: unknown): Problem[] {
  const path = [
    ...base,
    ...issue.path.map((step) => (typeof step === 'symbol' ? String(step) : step)),
  ];
  const value = valueAt(raw, path);
  const name = nameOf(path);
  const mismatch = (expected: string): Problem[] => {
    const wrong =
      value === undefined
        ? 'is missing'
        : value === null
          ? 'is empty'
          : `cannot be ${describe(value)}`;
    return [inValue(path, `${name} ${wrong}`, expected)];
  };
  switch (issue.code) {
    case 'invalid_union': {
      const meant = issue.errors.find((branch) => !branch.some((i) => rejectsType(i, value)));
      return (
        meant?.slice(0, MOST_ERRORS).flatMap((i) => problemsOf(i, path, raw)) ??
        mismatch(issue.message)
      );
    }
    case 'unrecognized_keys':
      return issue.keys.slice(0, MOST_ERRORS).map((key) => ({
        path: [...path, key],
        at: 'key',
        message: `unknown key \`${key}\`${path.length === 0 ? '' : ` in ${name}`}`,
        expected: suggest(key, issue.message.split(' '), ''),
        meant: closest(key, issue.message.split(' ')),
      }));
    case 'invalid_value':
      return mismatch(
        suggest(typeof value === 'string' ? value : '', issue.values.map(String), ''),
      );
    case 'custom': {
      const words = issue.params?.['words'] as string[] | undefined;
      if (!words) return [inValue(path, `${name} cannot be ${describe(value)}`, issue.message)];
      const near = closest(String(value), issue.params?.['known'] as string[]);
      const list = `one of ${words.map((w) => `\`${w}\``).join(', ')}`;
      return [
        inValue(
          path,
          `there is no role ${describe(value)}`,
          near ? `did you mean \`${near}\`? (${list})` : list,
        ),
      ];
    }
    default:
      return mismatch(issue.message);
  }
}
