/** The implementation of each kind of volume. */
import type { VolumeSpec } from '../model/spec.ts';
import { CEPH } from './ceph/kind.ts';
import type { VolumeKind } from './kind.ts';
import { NETWORK } from './network/kind.ts';
import { SHARED } from './shared/kind.ts';

export const VOLUME_KINDS: Readonly<Record<VolumeSpec['kind'], VolumeKind>> = {
  shared: SHARED,
  network: NETWORK,
  ceph: CEPH,
};
