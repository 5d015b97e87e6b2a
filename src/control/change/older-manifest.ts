/** What the data in an image need, and a manifest that is older than they are may lack. Pure. */
import { librariesIn } from '../../engine/builds/needs.ts';
import { PRELOADED } from '../../engine/extensions.ts';
import { DEFAULT_SETTINGS } from '../../engine/settings.ts';
import { setEngine, setEntry, setSetting } from '../../manifest/edit.ts';
import { formatSize } from '../../manifest/units.ts';
import { deviceSize } from '../../model/ceph.ts';
import type { ClusterSpec } from '../../model/spec.ts';

export interface InImage {
  group: string;
  size: number;
  major: number;
  /** Those with which its server ran last. */
  settings: ReadonlyMap<string, string>;
}

/**
 * With less, a server that has slots, subscriptions or prepared transactions does not start. The numbers
 * are PostgreSQL's defaults.
 */
const LIMITS: Readonly<Record<string, number>> = {
  max_prepared_transactions: 0,
  max_locks_per_transaction: 64,
  max_replication_slots: 10,
  max_active_replication_origins: 10,
};

const isOn = (value = 'off'): boolean => /^(?:on|t|y|1)/i.test(value);
const isLogical = (value = ''): boolean => value.toLowerCase() === 'logical';

export function lackingSettings(
  written: Readonly<Record<string, string>>,
  { major, settings }: Pick<InImage, 'major' | 'settings'>,
): [name: string, value: string][] {
  const wanted = { ...DEFAULT_SETTINGS(major), ...written };
  const libraries = librariesIn(wanted[PRELOADED] ?? '');
  return [...settings].flatMap(([name, value]): [string, string][] => {
    if (name === PRELOADED) {
      const lacking = librariesIn(value).filter((one) => !libraries.includes(one));
      return lacking.length === 0 ? [] : [[name, [...libraries, ...lacking].join(', ')]];
    }
    const lacks =
      name === 'wal_level'
        ? isLogical(value) && !isLogical(wanted[name])
        : name === 'track_commit_timestamp'
          ? isOn(value) && !isOn(wanted[name])
          : Object.hasOwn(LIMITS, name) && Number(value) > Number(wanted[name] ?? LIMITS[name]);
    return lacks ? [[name, value]] : [];
  });
}

/** @returns the text with all that it lacks, and those values in words */
export function withNeedsOf(
  { text, spec }: { text: string; spec: ClusterSpec },
  images: readonly InImage[],
): { text: string; taken: string[] } {
  const taken: string[] = [];
  const { major } = images[0] ?? {};
  if (major !== undefined && spec.engine.bin === null && spec.engine.version !== major) {
    text = setEngine(text, { ...spec.engine, version: major });
    taken.push(`engine.version: ${major}`);
  }
  for (const [volume, ofVolume] of Map.groupBy(
    images,
    ({ group }) => spec.groups[group]!.volume!,
  )) {
    const size = Math.max(...ofVolume.map((one) => deviceSize(0, one.size)));
    if (size <= deviceSize(spec.volumes[volume]!.size!, 0)) continue;
    text = setEntry(text, ['volumes', volume], 'size', formatSize(size));
    taken.push(`size: ${formatSize(size)}`);
  }
  for (const image of images) {
    const { isDatanode, settings } = spec.groups[image.group]!;
    // A datanode has the settings of its gtm.
    for (const [name, value] of isDatanode ? [] : lackingSettings(settings, image)) {
      text = setSetting(text, image.group, name, value);
      taken.push(`${name}: ${value}`);
    }
  }
  return { text, taken };
}
