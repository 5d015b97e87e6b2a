/** Where a member's files are on its host, and which cluster and group the member belongs to. */
import { join } from 'node:path';
import type { VolumeSpec } from '../model/spec.ts';
import { VOLUME_TRAITS, type StorageKind } from '../model/storage.ts';
import { memberDir } from '../system/home.ts';
import { PgorbitError } from '../system/errors.ts';
import { socketFolder } from '../system/socket-folder.ts';
import { readMarker } from '../volume/marker.ts';
import type { Marker } from '../contract/member-files.ts';
import type { MemberId } from '../volume/kind.ts';
import { VOLUME_KINDS } from '../volume/kinds.ts';

export interface Place extends MemberId {
  /** The home folder, with the log, the socket and small state files. It is never on the volume. */
  homeDir: string;
  /**
   * The member's own folder: on the shared volume, in its attached image, or on local storage, by
   * default in homeDir. Its subfolder `data` is PGDATA.
   */
  dir: string;
  dataDir: string;
  socketDir: string;
  logFile: string;
  /** The kind of this member's storage. A standby or a logger has local storage in any group. */
  storage: StorageKind;
  /** Whether `dir` is inside an attached image. If the image is lost, any access to it may block. */
  isInImage: boolean;
  /** Returns the name of a member's cgroup. */
  cgroupOf: (member: string) => string;
}

export interface PlaceInput extends MemberId {
  /** The path of PGORBIT_HOME, as seen by PostgreSQL's operating-system user. */
  home: string;
  /** The path of the shared volume, as seen by PostgreSQL's user; null on local storage. */
  volume: string | null;
  /** The kind of that volume; the default is `shared`. */
  kind?: VolumeSpec['kind'];
  /** The member's folder on local storage. Null for the default, a folder in homeDir. */
  own?: string | null;
}

export function placeOf(input: PlaceInput): Place {
  const { home, volume, kind = 'shared', own, ...id } = input;
  const { cluster, clusterId, group } = id;
  const homeDir = memberDir(home, cluster, id.host, group, id.member);
  const dir =
    volume === null ? (own ?? join(homeDir, 'storage')) : VOLUME_KINDS[kind].memberDir(volume, id);
  return {
    ...id,
    homeDir,
    dir,
    storage: volume === null ? 'local' : kind,
    isInImage: volume !== null && VOLUME_TRAITS[kind].hasMemberImages,
    dataDir: join(dir, 'data'),
    socketDir: socketFolder(join(homeDir, 'socket')),
    logFile: join(homeDir, 'log', 'postgresql.log'),
    cgroupOf: (name) => `${cluster}-${clusterId.slice(0, 8)}-${group}-${name}`,
  };
}

/**
 * What the member's folder contains, according to its marker file. `data`: data of this member,
 * which are complete unless the incarnation is 0. `debris`: an unfinished copy with the marker of
 * another member of the group.
 */
export type Holding = { kind: 'nothing' } | { kind: 'debris' } | { kind: 'data'; marker: Marker };

/**
 * Determines what the member's folder contains. If the marker names another member of the group,
 * the folder is a clone that was not finished.
 * @throws `not-ours` if the folder has contents but no marker, or belongs to another cluster or
 * group
 */
export async function holdingOf(
  place: Place,
  machine: { readMarker: typeof readMarker } = { readMarker },
): Promise<Holding> {
  const marker = await machine.readMarker(place.dir);
  if (marker === null) return { kind: 'nothing' };
  if (marker.clusterId === place.clusterId && marker.group === place.group)
    return marker.member === place.member ? { kind: 'data', marker } : { kind: 'debris' };
  throw new PgorbitError(
    'not-ours',
    `${place.dir} belongs to ${marker.member} of group ${marker.group} in cluster ${marker.cluster} (id ${marker.clusterId}), not to this cluster`,
    {
      hint: 'move it away, or give this cluster another name or volume',
    },
  );
}
