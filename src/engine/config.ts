/**
 * pgorbit writes its settings to `pgorbit.conf` in the data directory. The last line of
 * postgresql.conf includes this file. So users can edit postgresql.conf, but pgorbit.conf takes
 * precedence.
 */
import { join } from 'node:path';
import { PgorbitError } from '../system/errors.ts';
import { readText } from '../system/durable.ts';
import { replaceFile } from '../system/files.ts';
import { isProtected, refusalOf } from './settings.ts';

export const CONFIG_FILE = 'pgorbit.conf';
const INCLUDE = `include_if_exists = '${CONFIG_FILE}'`;

export interface ConfigInput {
  /**
   * The settings from the manifest. They take precedence, except for settings that only pgorbit may
   * set.
   */
  user: Record<string, string>;
  /** The settings that pgorbit needs or prefers. */
  own: Record<string, string>;
}

/**
 * Quotes a value for postgresql.conf. DeescapeQuotedString() in src/backend/utils/misc/guc-file.l
 * reverses this.
 */
export function quoteSetting(value: string): string {
  if (/^[\w .]*$/.test(value)) return `'${value}'`;
  if (value.includes('\0'))
    throw new PgorbitError('setting-refused', 'a setting cannot contain a NUL character');
  const escaped = value
    .replaceAll('\\', '\\\\')
    .replaceAll("'", "''")
    .replaceAll('\n', '\\n')
    .replaceAll('\r', '\\r');
  return `'${escaped}'`;
}

/** The text of pgorbit.conf: one setting per line, sorted by name. */
export function renderConfig(input: ConfigInput): string {
  const settings = new Map(Object.entries(input.own));
  for (const [name, value] of Object.entries(input.user)) {
    if (!isProtected(name)) settings.set(name, value);
  }
  const lines = [...settings.keys()]
    .sort()
    .map((name) => `${name} = ${quoteSetting(settings.get(name)!)}`);
  return `# Written by pgorbit, which overwrites all changes. Change the settings in the manifest, then run "pgorbit up".\n${lines.join('\n')}\n`;
}

/**
 * Writes pgorbit.conf and ensures that postgresql.conf includes it. Returns whether either file was
 * changed. PostgreSQL applies the new values when it is reloaded or restarted.
 */
export async function writeConfig(dataDir: string, text: string): Promise<boolean> {
  const file = join(dataDir, CONFIG_FILE);
  const changed = (await readText(file)) !== text;
  if (changed) await replaceFile(file, text);
  return (await ensureInclude(dataDir)) || changed;
}

/**
 * Whether the include line is the last setting of postgresql.conf, so that it overrides the others.
 */
export const includesLast = (text: string): boolean =>
  text
    .split('\n')
    .findLast((line) => /^\s*[^\s#]/.test(line))
    ?.trim() === INCLUDE;

/**
 * Makes the include line the last setting of postgresql.conf. Returns whether the file was changed.
 */
async function ensureInclude(dataDir: string): Promise<boolean> {
  const file = join(dataDir, 'postgresql.conf');
  const text = (await readText(file)) ?? '';
  if (includesLast(text)) return false;
  const others = text
    .split('\n')
    .filter((line) => line.trim() !== INCLUDE)
    .join('\n');
  await replaceFile(
    file,
    `${others}${others === '' || others.endsWith('\n') ? '' : '\n'}${INCLUDE}\n`,
  );
  return true;
}

export interface SettingLine {
  /** In lower case. */
  name: string;
  value: string;
}

const LINE = /^\s*([A-Za-z_][\w.]*)(?:\s*=\s*|\s+)(?:'((?:[^'\\]|\\.|'')*)'|([^\s#']*))/;
const ESCAPED: Record<string, string> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t' };

/**
 * Parses a line like PostgreSQL, or returns null if it contains no setting. Octal escapes are not
 * converted.
 */
function settingOf(line: string): SettingLine | null {
  const match = LINE.exec(line);
  if (match === null) return null;
  const [, name = '', quoted, plain = ''] = match;
  const value =
    quoted?.replaceAll(/\\(.)|''/g, (_, character?: string) =>
      character === undefined ? "'" : (ESCAPED[character] ?? character),
    ) ?? plain;
  return { name: name.toLowerCase(), value };
}

/**
 * The settings of a file by name. If a setting occurs more than once, the last one counts, as in
 * PostgreSQL.
 */
export const settingsIn = (text: string): Map<string, string> =>
  new Map(
    text.split('\n').flatMap((line) => {
      const setting = settingOf(line);
      return setting === null ? [] : [[setting.name, setting.value] as const];
    }),
  );

/** Removes the settings that `remove` selects. Comments and all other lines remain. */
export function withoutSettings(
  text: string,
  remove: (name: string, value: string) => boolean,
): { text: string; removed: SettingLine[] } {
  const removed: SettingLine[] = [];
  const kept = text.split('\n').filter((line) => {
    const setting = settingOf(line);
    if (setting === null || !remove(setting.name, setting.value)) return true;
    removed.push(setting);
    return false;
  });
  return { text: kept.join('\n'), removed };
}

export const AUTO_CONF_FILE = 'postgresql.auto.conf';

/**
 * Removes dangerous settings from postgresql.auto.conf. ALTER SYSTEM and pg_basebackup -R write
 * them there, and a clone copies them. PostgreSQL reads this file last, so they would override
 * pgorbit's. Other settings remain.
 * @returns the removed settings
 */
export async function stripAutoConf(dataDir: string, quorum = false): Promise<SettingLine[]> {
  const file = join(dataDir, AUTO_CONF_FILE);
  const before = await readText(file);
  if (before === null) return [];
  const { text, removed } = withoutRefused(before, quorum);
  if (removed.length > 0) await replaceFile(file, text);
  return removed;
}

/** Removes dangerous settings from the text of postgresql.auto.conf. */
export const withoutRefused = (text: string, quorum: boolean): ReturnType<typeof withoutSettings> =>
  withoutSettings(text, (name, value) => refusalOf(name, value, quorum) !== null);
