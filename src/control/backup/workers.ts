/** Keeps the extensions of a restored copy from acting by themselves, until a person starts them. */
import { checkLineage, lineageOf } from '../../backup/incremental/lineage.ts';
import { pickFiles } from '../../backup/incremental/pick.ts';
import { withCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { AUTO_CONF_FILE, settingsIn } from '../../engine/config.ts';
import {
  activeLibraries,
  holdingSetting,
  PRELOADED,
  releasedSettings,
} from '../../engine/extensions.ts';
import type { StoredBackup } from '../../jobs/stored.ts';
import { setEntry, setSetting } from '../../manifest/edit.ts';
import { editManifest } from '../change/change.ts';
import { type Manifest, parseManifest } from '../change/manifest.ts';

const FILES = ['postgresql.conf', AUTO_CONF_FILE];

/** The settings of a server that runs on this backup. ALTER SYSTEM overrides the manifest. */
async function settingsOn(
  { system, info }: StoredBackup,
  ofManifest: Record<string, string>,
  signal: AbortSignal,
): Promise<Map<string, string>> {
  const lineage = await checkLineage(await lineageOf(system, info));
  const files = await pickFiles(lineage, FILES, system.store.atOnce, signal);
  const [first, last] = FILES.map((name) => settingsIn(files.get(name)?.toString() ?? ''));
  return new Map([...first!, ...Object.entries(ofManifest), ...last!]);
}

export const aboutHeld = (cluster: string, libraries: readonly string[]): string =>
  `the workers of ${libraries.join(', ')} are held, because they could act on the source or in its name; \`pgorbit --cluster ${cluster} resume --workers\` starts them, and \`resume --reconnect\` also connects all else`;

/** Says what becomes of the workers. Unless it `starts` them, it adds `workers: held` where it matters. */
export async function settleWorkers(
  { progress, signal }: Control,
  manifest: Manifest,
  parts: readonly StoredBackup[],
  starts: boolean,
): Promise<Manifest> {
  const { spec } = manifest;
  let { text } = manifest;
  const [started, held] = [new Set<string>(), new Set<string>()];
  for (const part of parts) {
    const group = spec.groups[part.info.group]!;
    const written = releasedSettings(group);
    const settings = await settingsOn(part, written, signal);
    const libraries = activeLibraries(settings.get(PRELOADED), group.usesCitus);
    for (const one of libraries) (starts && !group.heldWorkers ? started : held).add(one);
    if (starts || libraries.length === 0) continue;
    text = setEntry(text, ['groups', group.name], 'workers', 'held');
    for (const name of [PRELOADED, holdingSetting(group)])
      if (settings.get(name) !== written[name])
        text = setSetting(text, group.name, name, settings.get(name)!);
  }
  if (started.size > 0)
    progress.warn(
      `the workers of ${[...started].join(', ')} start with the cluster, and act on the restored data`,
    );
  if (held.size > 0) progress.warn(aboutHeld(spec.cluster, [...held]));
  if (text === manifest.text) return manifest;
  const edited = parseManifest({ ...manifest, text });
  edited.spec.engine.version = spec.engine.version;
  return edited;
}

/** Restarts the members of the groups with `workers: held`. */
export async function startWorkers(
  control: Control,
): Promise<{ message: string; groups: string[] }> {
  const { spec } = await withCluster(control, (cluster) => cluster.document());
  const held = Object.values(spec.groups).filter(({ heldWorkers }) => heldWorkers !== undefined);
  for (const { name: group } of held)
    await editManifest(
      control,
      { command: 'resume --workers' },
      { kind: 'set', group, settings: { workers: null } },
    );
  const libraries = [...new Set(held.flatMap(({ heldWorkers }) => heldWorkers!.libraries))];
  return {
    message:
      held.length === 0
        ? 'No workers are held'
        : `The workers of ${libraries.join(', ') || 'all extensions'} are started`,
    groups: held.map(({ name }) => name),
  };
}
