/**
 * Removes settings from postgresql.auto.conf when `pgorbit set` has taken them over. Each request is
 * carried out once, so that a later ALTER SYSTEM stays. pgorbit.conf lists the requests that were
 * carried out, because it is copied and restored together with postgresql.auto.conf.
 */
import { join } from 'node:path';
import { readText } from '../system/durable.ts';
import { replaceFile } from '../system/files.ts';
import { wasAltered } from './changed-files.ts';
import { AUTO_CONF_FILE, withoutSettings } from './config.ts';

const NOTE = /^# Reset in postgresql\.auto\.conf: (\S+) \(.*\)$/gm;

/**
 * The lines for pgorbit.conf.
 * @param resets the names of the settings, each with the ID of its last request
 */
export const resetNotes = (resets: Readonly<Record<string, string>>): string =>
  Object.entries(resets)
    .map(([name, id]) => `# Reset in ${AUTO_CONF_FILE}: ${name} (${id})\n`)
    .sort()
    .join('');

/**
 * Carries out the requests that are new. Call it before pgorbit.conf is replaced.
 * @param before the present text of pgorbit.conf
 * @param after its next text
 * @returns one sentence for each removed setting, to be shown as an event
 */
export async function resetAutoConf(
  dataDir: string,
  before: string,
  after: string,
): Promise<string[]> {
  const names = [...after.matchAll(NOTE)]
    .filter(([note]) => !before.includes(note))
    .map(([, name]) => name);
  if (names.length === 0) return [];
  const file = join(dataDir, AUTO_CONF_FILE);
  const { text, removed } = withoutSettings((await readText(file)) ?? '', (name) =>
    names.includes(name),
  );
  if (removed.length > 0) await replaceFile(file, text);
  return removed.map((setting) => `${wasAltered(setting)}; \`pgorbit set\` has undone this`);
}
