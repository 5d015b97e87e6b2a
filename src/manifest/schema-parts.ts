/** The kinds of values from which schema.ts is built. */
import * as z from 'zod';
import { NAME, NAME_RULE } from './names.ts';
import { formatDuration, formatSize, parseDuration, parseSize, PRIVILEGED_PORTS } from './units.ts';

/**
 * An object with fixed keys. For an unknown key the error message is the list of the known ones,
 * from which structure.ts suggests the nearest.
 */
export function mapping<S extends z.core.$ZodLooseShape>(expected: string, shape: S) {
  return z
    .strictObject(shape, {
      error: (issue) =>
        issue.code === 'unrecognized_keys' ? Object.keys(shape).join(' ') : expected,
    })
    .meta({ patternProperties: { '^x-': {} } });
}

export const name = (of: string) =>
  z
    .string({ error: NAME_RULE })
    .regex(NAME, { error: NAME_RULE })
    .describe(`The ${of}'s name: ${NAME_RULE}.`);

/**
 * A mapping with names as keys. Editors check the names by `propertyNames`, and the loader checks
 * them in names.ts, because zod would ignore the value under an invalid name.
 */
export const named = <V extends z.ZodType>(
  pattern: RegExp,
  value: V,
  expected: string,
  of: string,
) =>
  z
    .record(z.string(), value, { error: expected })
    .meta({ description: of, propertyNames: { pattern: pattern.source } });

const portError = (issue: { input?: unknown }): string =>
  typeof issue.input === 'number' && issue.input > 0 && issue.input < PRIVILEGED_PORTS
    ? 'a port from 1024 to 65535; lower ports are reserved for root, and PostgreSQL does not run as root'
    : 'a port from 1024 to 65535';

export const integer = (least: number, most: number, error: string | typeof portError) =>
  z.number({ error }).int({ error }).min(least, { error }).max(most, { error });

export const count = (most: number, standard: number, of: string) =>
  integer(1, most, `a number from 1 to ${most}`).describe(`${of} Default ${standard}.`).optional();

export const hostList = z
  .array(name('host'), { error: 'a list of hosts: `[h1, h2]`' })
  .min(1, { error: 'at least one host' });

export const port = (of: string) => integer(PRIVILEGED_PORTS, 65535, portError).describe(of);

/** A mapping that can also be written as the single value `short`. */
export const shortOrMapping = <V extends z.ZodType, S extends z.core.$ZodLooseShape>(
  short: V,
  expected: string,
  shape: S,
) => z.union([short, mapping(expected, shape)], { error: expected });

export const path = (expected: string, of: string) =>
  z
    .string({ error: expected })
    .min(1, { error: expected })
    .refine((p) => !p.startsWith('~'), {
      error: 'the full path; `~/` stands for your home folder, but only in a manifest file',
    })
    .describe(of);

/** A quantity with a unit. `least` and `most` have the unit that `read` returns. */
export function quantity(
  read: (text: string) => number | null,
  write: (value: number) => string,
  form: string,
  least: number,
  most: number,
  of: string,
) {
  const range = least === 0 ? `at most ${write(most)}` : `from ${write(least)} to ${write(most)}`;
  return z
    .string({ error: form })
    .refine((text) => read(text) !== null, { error: form })
    .refine((text) => (read(text) ?? least) >= least && (read(text) ?? most) <= most, {
      error: range,
    })
    .describe(of);
}
export const HOUR = 3_600_000;
export const MB = 1024 ** 2;
export const duration = (least: number, most: number, standard: number, of: string) =>
  quantity(
    parseDuration,
    formatDuration,
    'a time with its unit: `2s`, `500ms`, `15min`',
    least,
    most,
    `${of} Default ${formatDuration(standard)}.`,
  ).optional();
export const bytes = (least: number, most: number, standard: number, of: string) =>
  quantity(
    parseSize,
    formatSize,
    'a size with its unit: `16MB`',
    least,
    most,
    `${of} Default ${formatSize(standard)}.`,
  ).optional();

/** PostgreSQL's limits for MAX_RATE (backup/basebackup.h). */
const RATE = { least: 32 * 1024, most: 1024 ** 3 };

export const rate = (of: string) =>
  quantity(
    parseSize,
    formatSize,
    'a size with its unit: `50MB`',
    RATE.least,
    RATE.most,
    of,
  ).optional();
