/** Asks a build of PostgreSQL whether it has what the declarations need. No server has to run. */
import { join } from 'node:path';
import { nodesOf } from '../../model/declared.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { runForeign } from '../../system/foreign-program.ts';
import { describeBuild } from '../builds/describe.ts';
import type { Engine } from '../find.ts';
import { quoteIdent } from '../quote.ts';
import { complaint } from '../refused-settings.ts';
import { named } from './step.ts';

/**
 * Checks only what is new, so that nothing here keeps a cluster from starting. Throws
 * `manifest-invalid` or `setting-refused`.
 * @param hosts those that run `engine`
 */
export async function refuseUndeclarable(
  engine: Engine,
  hosts: readonly string[],
  before: ClusterSpec | null,
  after: ClusterSpec,
): Promise<void> {
  for (const group of Object.values(after.groups)) {
    const members = nodesOf(group).flatMap((name) => Object.values(after.groups[name]!.members));
    if (!members.some(({ host, role }) => role !== 'logger' && hosts.includes(host))) continue;
    await requireExtensions(engine, before?.groups[group.name], group);
    await requireSettings(engine, before?.groups[group.name], group);
  }
}

async function requireExtensions(
  engine: Engine,
  before: GroupSpec | undefined,
  { databases = [], settings }: GroupSpec,
): Promise<void> {
  const wanted = databases.flatMap(({ name, extensions }) =>
    extensions
      .filter((one) => !named(before?.databases ?? [], name)?.extensions.includes(one))
      .map((extension) => ({ name, extension })),
  );
  // With this setting, only the server knows its extensions.
  if (wanted.length === 0 || settings['extension_control_path'] !== undefined) return;
  const { extensions } = await describeBuild(engine, { locales: [], files: [] });
  const missing = wanted
    .filter(({ extension }) => named(extensions, extension) === undefined)
    .map(({ name, extension }) => `${JSON.stringify(extension)} for database ${quoteIdent(name)}`);
  if (missing.length > 0)
    throw new PgorbitError(
      'manifest-invalid',
      `PostgreSQL ${engine.version} in ${engine.bin} has no extension ${missing.join(', and no ')}`,
      { hint: 'correct `extensions`, or install it on every host (docs/guide/builds.md)' },
    );
}

async function requireSettings(
  engine: Engine,
  before: GroupSpec | undefined,
  { roles = [] }: GroupSpec,
): Promise<void> {
  let ofServer: Set<string> | undefined;
  // Each check starts `postgres`, and thousands of roles may have the same settings.
  const checked = new Set(['[]']);
  for (const { name, settings } of roles) {
    const former = named(before?.roles ?? [], name)?.settings;
    const changed = Object.entries(settings).filter(([key, value]) => former?.[key] !== value);
    if (checked.has(JSON.stringify(changed))) continue;
    checked.add(JSON.stringify(changed));
    const fixed = (ofServer ??= await serverSettings(engine));
    const [misplaced] = changed.find(([key]) => fixed.has(key)) ?? [];
    const said =
      misplaced === undefined
        ? await complaint(engine, changed)
        : `${misplaced} can be set only for the whole group`;
    if (said !== null)
      throw new PgorbitError(
        'setting-refused',
        `PostgreSQL ${engine.version} refuses a setting of role ${quoteIdent(name)}: ${said}`,
        { hint: "correct the role's `settings` in the manifest" },
      );
  }
}

/** The settings that no session can change. */
async function serverSettings({ bin }: Engine): Promise<Set<string>> {
  const { stdout } = await runForeign(join(bin, 'postgres'), ['--describe-config']);
  return new Set(stdout.toLowerCase().match(/^\w+(?=\t(?!user\t|superuser\t))/gm));
}
