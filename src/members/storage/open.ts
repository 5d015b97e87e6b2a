/** A new kind of storage needs a row here and one in model/storage.ts. */
import type { Storage } from '../../model/spec.ts';
import type { Place } from '../place.ts';
import type { StorageEnvironment } from './folders.ts';
import { LocalStorage } from './local.ts';
import { SharedStorage } from './shared.ts';
import type { MemberStorage } from './storage.ts';

type Implementation = new (place: Place, environment: StorageEnvironment) => MemberStorage;

const KINDS: Readonly<Record<Storage, Implementation>> = {
  local: LocalStorage,
  shared: SharedStorage,
};

export const openStorage = (place: Place, environment: StorageEnvironment): MemberStorage =>
  new KINDS[place.storage](place, environment);
