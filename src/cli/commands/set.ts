import { PgorbitError } from '../../system/errors.ts';
import { hasDefaultConsistency } from '../../decide/cluster/consistency.ts';
import { changeSettings } from '../../control/change/members.ts';
import type { Define } from '../command.ts';
import { confirmChange } from '../confirm.ts';
import { withClusterToRead } from '../../control/observe/host-view.ts';
import { shownSetting } from '../../model/conceal.ts';
import type { GroupSpec } from '../../model/spec.ts';
import type { Context } from '../context.ts';
import { renderPreview } from '../print/preview.ts';
import { renderTable } from '../print/table.ts';
import { logFields, memoryText } from '../../manifest/group-keys.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { DerivedSetting } from '../../model/report.ts';

export const define: Define = (command) => {
  command
    .argument(
      '[words...]',
      'a group, if the cluster has several, and then assignments of the form `name=value`',
    )
    .option(
      '--dry-run',
      'print what would change and which members would restart, and change nothing',
    )
    .option(
      '--no-restart',
      'do not restart members if a setting requires it; `pgorbit restart` or the next change does it later',
    )
    .option('-y, --yes', 'confirm that the group no longer commits by quorum');
  command.example(
    'pgorbit set\npgorbit set shared_buffers=256MB work_mem=16MB\npgorbit set memory=auto logs=jsonlog --dry-run\npgorbit set main log_min_duration_statement=',
  );
  command.run<{ restart?: boolean; dryRun?: boolean; yes?: boolean }>(
    async (context, operands, options) => {
      const words = operands.flat() as string[];
      if (words.length <= 1 && !words[0]?.includes('=')) return list(context, words[0]);
      const { group, settings } = parseAssignments(words);
      const [restart, dryRun] = [options.restart !== false, options.dryRun === true];
      const { changes, status, preview } = await changeSettings(context, settings, {
        group,
        restart,
        dryRun,
        confirm: (losses) => confirmChange(context, options, losses),
      });
      if (preview !== undefined) {
        context.out.text(renderPreview(preview, restart));
        if (changes.length === 0) context.out.text('The manifest would not have to change.\n');
        return context.out.document({ dryRun, changes, ...preview });
      }
      context.out.text(
        changes.length === 0 ? 'Done. The manifest did not have to change.\n' : 'Done.\n',
      );
      context.out.document({ settings, changes, status });
    },
  );
};

/** Prints the settings of the manifest in force. */
async function list(context: Context, wanted: string | undefined): Promise<void> {
  const [{ spec, manifest }, status] = await withClusterToRead(context, async (cluster) => {
    const document = await cluster.document();
    const derives = Object.values(document.spec.groups).some(({ memory }) => memory !== undefined);
    // Without `memory`, only a small disk has derived settings, and the list can do without them.
    const asked = derives ? cluster.status() : cluster.status().catch(() => null);
    return [document, await asked] as const;
  });
  const groups = Object.values(spec.groups)
    .filter(({ name }) => name === (wanted ?? name))
    .map((group) => ({
      name: group.name,
      settings: settingsOf(group, manifest),
      ...((group.memory !== undefined || derivedIn(status, group.name).length > 0) && {
        derived: derivedIn(status, group.name),
      }),
    }));
  if (groups.length === 0)
    throw new PgorbitError(
      'usage',
      `${JSON.stringify(wanted)} is no group, and has no value: a setting is written name=value`,
      {
        hint: `\`pgorbit set\` lists the settings; the groups are: ${Object.keys(spec.groups).join(', ')}`,
      },
    );
  const rows = groups.flatMap(({ name, settings }) =>
    Object.entries(settings).map(([setting, value]) => ({
      group: groups.length > 1 ? name : '',
      setting,
      value: value || "''",
    })),
  );
  context.out.text(renderTable(rows, (row) => row) || 'The manifest has no settings.\n');
  const derivedRows = groups.flatMap(({ name: group, derived = [] }) =>
    derived.map(({ members, name, value, reason }) => ({
      group: groups.length > 1 ? group : '',
      derived: name,
      value,
      members: members.join(', '),
      reason,
    })),
  );
  if (derivedRows.length > 0) context.out.text(`\n${renderTable(derivedRows, (row) => row)}`);
  if (context.out.isTerminal)
    context.out.text("\n`pgorbit sql -c 'show all'` lists all values that the primary uses.\n");
  context.out.document({ groups });
}

type Derived = DerivedSetting & { members: string[] };

/** Members with the same value for the same reason share an entry. */
function derivedIn(status: StatusDocument | null, group: string): Derived[] {
  const found = new Map<string, Derived>();
  for (const member of status?.groups.find(({ name }) => name === group)?.members ?? [])
    for (const setting of member.derivedSettings ?? []) {
      const key = JSON.stringify(setting);
      found.set(key, { ...setting, members: [...(found.get(key)?.members ?? []), member.name] });
    }
  return [...found.values()].sort((a, b) => a.name.localeCompare(b.name, 'en'));
}

const settingsOf = (group: GroupSpec, manifest: string): Record<string, string> =>
  Object.fromEntries(
    Object.entries({
      ...group.settings,
      ...(group.router && {
        consistency: hasDefaultConsistency(manifest, group) ? 'global' : group.router.consistency,
      }),
      ...(group.memory !== undefined && { memory: memoryText(group) }),
      ...(group.heldWorkers && { workers: 'held' }),
      ...(group.logs && logFields(group.logs)),
    })
      .sort(([a], [b]) => a.localeCompare(b, 'en'))
      .map(([name, value]) => [name, shownSetting(name, value)]),
  );

/** Parses the operands `[group] name=value …`. Pure. Throws `usage`. */
export function parseAssignments(words: readonly string[]): {
  group: string | undefined;
  settings: Record<string, string | null>;
} {
  const [first = '', ...rest] = words;
  const group = first.includes('=') ? undefined : first;
  const pairs = group === undefined ? words : rest;
  if (pairs.length === 0)
    throw new PgorbitError(
      'usage',
      `${JSON.stringify(first)} has no value: a setting is written name=value`,
      { hint: 'such as: pgorbit set shared_buffers=256MB' },
    );
  const settings: Record<string, string | null> = {};
  for (const pair of pairs) {
    const match = /^([A-Za-z_][\w.$]*)\s*=(.*)$/s.exec(pair);
    if (match === null)
      throw new PgorbitError('usage', `${JSON.stringify(pair)} is not name=value`, {
        hint: 'a value with blanks is quoted for the shell: "name=some value"',
      });
    const name = (match[1] ?? '').toLowerCase();
    if (Object.hasOwn(settings, name)) throw new PgorbitError('usage', `${name} is set twice`);
    settings[name] = (match[2] ?? '').trim() || null;
  }
  return { group, settings };
}
