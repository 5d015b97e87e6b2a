/**
 * Checks the `settings` of groups: each name must occur once, the values must fit into a
 * configuration file, and the engine must allow them.
 */
import { checkSetting as engineCheck } from '../engine/settings.ts';
import { SETTING_NAME } from './names.ts';
import { valueAt, inKey, inValue, type Problems } from './problem.ts';
import { describe } from './words.ts';
import type { GroupInput, CheckSetting } from './check-input.ts';

/**
 * Checks a setting by the rules in src/engine. While the PostgreSQL version is unknown, rules for
 * particular versions are skipped; they are checked when the member starts.
 */
export const ENGINE_CHECK: CheckSetting = (name, value, major) =>
  engineCheck(name, value, major ?? 0);

/**
 * Returns a problem for each setting that occurs twice, does not fit into a configuration file, or
 * is refused by the engine.
 */
export function* checkSettings({ spec, raw, group, isValid, checkSetting }: GroupInput): Problems {
  const at = ['groups', group.name, 'settings'];
  const written = valueAt(raw, at);
  if (typeof written !== 'object' || written === null || Array.isArray(written)) return;
  const seen = new Map<string, string>();
  for (const name of Object.keys(written)) {
    const path = [...at, name];
    if (!isValid(...path) || !SETTING_NAME.test(name)) continue;
    const plain = name.toLowerCase();
    const other = seen.get(plain);
    if (other !== undefined) {
      yield inKey(path, `\`${name}\` and \`${other}\` are the same setting`, 'only one of the two');
      continue;
    }
    seen.set(plain, name);
    const value = group.settings[plain]!;
    if (/\p{Cc}/u.test(value)) {
      yield inValue(
        path,
        `the value of \`${name}\` contains a line break or another control character`,
        'text on one line',
      );
      continue;
    }
    const verdict = checkSetting(plain, value, spec.engine.version);
    if (!verdict.ok)
      yield inValue(
        path,
        `\`${name}\` cannot be ${describe(value)}: ${verdict.reason}`,
        verdict.instead,
      );
  }
}
