/** What a member does with each kind of storage. */
import type { StorageKind } from '../../model/storage.ts';
import { CephStorage } from './ceph.ts';
import type { Folders } from './folders.ts';
import { LocalStorage } from './local.ts';
import { NetworkStorage } from './network.ts';
import { SharedStorage } from './shared.ts';
import type { MemberStorage } from './storage.ts';

type Arguments = ConstructorParameters<typeof Folders>;

const KINDS: Readonly<Record<StorageKind, new (...of: Arguments) => MemberStorage>> = {
  local: LocalStorage,
  shared: SharedStorage,
  network: NetworkStorage,
  ceph: CephStorage,
};

export const openStorage = (...of: Arguments): MemberStorage => new KINDS[of[0].storage](...of);
