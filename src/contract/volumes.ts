/**
 * The volumes of a spec. The stored form has no field for the kind: a volume with a `host` is a
 * network volume, and one with `ceph` is on Ceph. A spec keeps that form, in which it is stored and sent, and is read through these
 * functions. Pure.
 */
import type { ClusterSpec, StoredVolume, VolumeSpec } from '../model/spec.ts';
import { VOLUME_TRAITS } from '../model/storage.ts';

type Spec = Pick<ClusterSpec, 'volumes'> | null | undefined;

export const decodeVolume = ({ host, ...fields }: StoredVolume): VolumeSpec => {
  const { ceph, size } = fields;
  if (ceph !== undefined)
    return {
      ...fields,
      kind: 'ceph',
      host: null,
      ceph,
      size: size ?? 0,
      traits: VOLUME_TRAITS.ceph,
    };
  return host === undefined
    ? { ...fields, kind: 'shared', host: null, traits: VOLUME_TRAITS.shared }
    : { ...fields, kind: 'network', host, traits: VOLUME_TRAITS.network };
};

/** The stored form, with its fields in the order in which every release has written them. */
export function encodeVolume(
  volume: Omit<VolumeSpec, 'kind' | 'traits'> & Partial<Pick<VolumeSpec, 'kind' | 'traits'>>,
): StoredVolume {
  const { kind: _kind, traits: _traits, name, host, ...fields } = volume;
  return { name, ...(host !== null && { host }), ...fields };
}

export const volumesOf = (spec: Spec): VolumeSpec[] =>
  Object.values(spec?.volumes ?? {}).map(decodeVolume);

export function volumeNamed(spec: Spec, name: string | null | undefined): VolumeSpec | undefined {
  const stored = spec?.volumes[name ?? ''];
  return stored && decodeVolume(stored);
}

/** The volumes that are a folder on some machine. */
export const folderVolumesOf = (spec: Spec): VolumeSpec[] =>
  volumesOf(spec).filter(({ traits }) => !traits.movesImage);
