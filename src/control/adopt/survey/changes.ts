/** Finds what has changed in the source's configuration while the cluster followed it. Pure. */
import { DEFAULT_SETTINGS } from '../../../engine/settings.ts';
import type { SourceConfiguration } from '../../../model/adoption.ts';
import type { GroupSpec } from '../../../model/spec.ts';
import { same } from '../../../system/same.ts';
import type { AccessPlan } from './access.ts';
import { portableSettings, shown, type SourceSettings } from './settings.ts';

export function configurationOf(
  major: number,
  settings: SourceSettings,
  { hba, ident, obstacles, checksClients }: AccessPlan,
): SourceConfiguration {
  // A rule that cannot be carried over is known by its message, which has no secret.
  const refused = (isMapping: boolean): string[] =>
    obstacles.filter(({ kind }) => (kind === 'mapping') === isMapping).map((one) => one.message);
  return {
    major,
    settings: portableSettings(settings, major, checksClients),
    hba: [...hba.map(({ text }) => text), ...refused(false)],
    ident: [...ident.map(({ text }) => text), ...refused(true)],
  };
}

/** One line for each change that the group does not have. */
export function missedChanges(
  before: SourceConfiguration,
  now: SourceConfiguration,
  group: Pick<GroupSpec, 'settings' | 'hba' | 'ident'>,
): string[] {
  const defaults = DEFAULT_SETTINGS(now.major);
  const settings = Object.keys({ ...before.settings, ...now.settings })
    .sort()
    .flatMap((name) => {
      const [value, own] = [now.settings[name], group.settings[name]];
      if (value === before.settings[name] || value === own) return [];
      if (own === undefined && value === defaults[name]) return [];
      const said = (one: string | undefined): string =>
        one === undefined ? 'not set' : JSON.stringify(shown(name, one));
      return `${name} is ${said(value)} there, and ${said(own)} in the manifest`;
    });
  const rules = (['hba', 'ident'] as const).flatMap((key) => {
    const [old, present] = [before[key], now[key]];
    if (same(present, old) || same(present, group[key] ?? [])) return [];
    const lines = [
      ...present.filter((rule) => !old.includes(rule)).map((rule) => `has gained: ${rule}`),
      ...old.filter((rule) => !present.includes(rule)).map((rule) => `has lost: ${rule}`),
    ];
    return (lines.length > 0 ? lines : ['has its lines in another order']).map(
      (line) => `pg_${key}.conf ${line}`,
    );
  });
  return [...settings, ...rules];
}
