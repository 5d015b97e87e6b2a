/** Joins a topology with the settings and rules of the source to the manifest of a move. Pure. */
import { librariesIn, METHODS } from '../../../engine/builds/needs.ts';
import { writtenAt } from '../../../manifest/edit.ts';
import type { Need, Needs } from '../../../model/build.ts';
import type { GroupSpec } from '../../../model/spec.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { type Manifest, parseManifest } from '../../change/manifest.ts';
import { type AccessPlan, checksClient, methodOf } from './access.ts';
import type { Difference, Obstacle, SourceFacts } from './facts.ts';
import { withSource } from './manifest.ts';
import { planSettings, type SourceSettings } from './settings.ts';

/** The only group of a manifest. Throws `manifest-invalid` if a server cannot move into it. */
export function onlyGroup({ spec, shown }: Manifest): GroupSpec {
  const [group, ...others] = Object.values(spec.groups);
  if (group !== undefined && others.length === 0 && spec.standbyOf === undefined) return group;
  throw new PgorbitError(
    'manifest-invalid',
    `${shown} ${others.length > 0 ? 'has several groups' : 'describes a standby site'}, but an adopted server becomes one group of an ordinary cluster`,
    { hint: 'adopt it with a manifest that has one group, and add the rest afterwards' },
  );
}

export interface PlanInput {
  /** The user's manifest, or the default topology. */
  base: Manifest;
  cluster: string;
  facts: Pick<SourceFacts, 'major' | 'checksums' | 'walSegmentBytes'>;
  settings: SourceSettings;
  access: AccessPlan;
}

export function planManifest({ base, cluster, facts, settings, access }: PlanInput): {
  manifest: Manifest;
  differences: Difference[];
  obstacles: Obstacle[];
} {
  const group = onlyGroup(base);
  const isWritten = (key: string): boolean =>
    writtenAt(base.text, ['groups', group.name, key]) !== undefined;
  const [hasRules, hasMappings] = [isWritten('pg_hba'), isWritten('pg_ident')];
  const planned = planSettings({
    source: settings,
    facts,
    explicit: group.settings,
    quorum: group.commit === 'quorum',
    checksClients: hasRules ? (group.hba ?? []).some(checksClient) : access.checksClients,
  });
  const obstacles = [
    ...planned.obstacles,
    ...access.obstacles.filter(({ kind }) => !(kind === 'mapping' ? hasMappings : hasRules)),
  ];
  const { version } = base.spec.engine;
  if (version !== null && version !== facts.major)
    obstacles.push({
      kind: 'engine-version',
      code: 'manifest-invalid',
      message: `${base.shown} asks for PostgreSQL ${version}, but the source has ${facts.major}`,
      hint: `set engine.version to ${facts.major}; \`pgorbit upgrade --major\` changes the version after the move`,
    });
  const text = withSource(base.text, {
    cluster,
    major: version === null ? facts.major : null,
    group,
    settings: planned.entries,
    hba: hasRules ? [] : access.hba,
    ident: hasMappings ? [] : access.ident,
    admitsPlain: access.admitsPlain && !isWritten('require_tls'),
  });
  // The user's file lacks what was added, so pgorbit must not take it for the applied manifest.
  const input = { text, baseDir: base.baseDir, source: null, edited: true } as const;
  const manifest = parseManifest({ ...input, shown: 'the manifest of the adopted cluster' });
  if (/^serializable$/i.test(onlyGroup(manifest).settings['default_transaction_isolation'] ?? ''))
    obstacles.push({
      kind: 'serializable',
      code: 'setting-refused',
      message:
        'default_transaction_isolation is serializable for the whole server, which standbys refuse',
      hint: "set it for the applications' databases with ALTER DATABASE … SET, and to `read committed` in your manifest",
    });
  return { manifest, differences: planned.differences, obstacles };
}

/** What the new cluster needs of its builds: the manifest replaces the source's configuration. */
export function needsUnder(needs: Needs, { settings, hba = [] }: GroupSpec): Needs {
  // Logical slots are not carried over, and so their plugins are not needed.
  const isOfData = ({ setting, by }: Need): boolean =>
    setting === undefined && !by.startsWith('the replication slot');
  const libraries = needs.libraries.filter(isOfData);
  const features = needs.features.filter(isOfData);
  for (const [name, value] of Object.entries(settings)) {
    const by = `the setting ${name}`;
    if (/^(\w+_preload_libraries|archive_library)$/.test(name))
      libraries.push(...librariesIn(value).map((library) => ({ name: library, by })));
    else if (name.endsWith('_compression') && (value === 'lz4' || value === 'zstd'))
      features.push({ name: value, by });
  }
  for (const [method, name] of Object.entries(METHODS))
    if (hba.some((rule) => methodOf(rule) === method))
      features.push({ name, by: 'a rule in pg_hba.conf' });
  return { ...needs, libraries, features };
}
