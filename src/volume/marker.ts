/**
 * The marker is a file in every folder that pgorbit creates. It names the member that the folder
 * belongs to. pgorbit changes and deletes only folders with a marker.
 */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { PgorbitError, errnoOf, ifMissing } from '../system/errors.ts';
import { readText, writeDurably } from '../system/durable.ts';

export const MARKER_FILE = 'pgorbit.json';

export interface Marker {
  format: 1;
  /** The random ID of the cluster document, which distinguishes clusters of the same name. */
  clusterId: string;
  cluster: string;
  group: string;
  member: string;
  /** The number of the member's data directory: each new one increments it. */
  incarnation: number;
  /** During a rewind, the previous incarnation. `incarnation` is 0 until the rewind is complete. */
  rewinding?: number;
  /** The term to which the data belong. It is updated when the member enters a new term. */
  term: number;
  /** PostgreSQL's system identifier in decimal, or null before initdb has run. */
  systemIdentifier: string | null;
  /** When the folder was created (ISO 8601). This is for information only. */
  madeAt: string;
}

/** Parses a marker. Returns null if the text is not a valid one. */
export function parseMarker(text: string): Marker | null {
  let value: Partial<Marker> | null;
  try {
    value = JSON.parse(text) as Partial<Marker> | null;
  } catch {
    return null;
  }
  if (value === null || typeof value !== 'object' || value.format !== 1) return null;
  const { clusterId, cluster, group, member, incarnation, term, systemIdentifier, madeAt } = value;
  const { rewinding } = value;
  if (typeof clusterId !== 'string' || typeof cluster !== 'string' || typeof group !== 'string')
    return null;
  if (typeof member !== 'string' || typeof incarnation !== 'number' || typeof term !== 'number')
    return null;
  if (systemIdentifier !== null && typeof systemIdentifier !== 'string') return null;
  return {
    format: 1,
    clusterId,
    cluster,
    group,
    member,
    incarnation,
    ...(typeof rewinding === 'number' && { rewinding }),
    term,
    systemIdentifier,
    madeAt: typeof madeAt === 'string' ? madeAt : '',
  };
}

/**
 * Reads the marker in a member's folder. Returns null if the folder is missing or empty.
 * @throws `not-ours` if the folder has contents but no valid marker.
 */
export async function readMarker(dir: string): Promise<Marker | null> {
  const text = await readText(join(dir, MARKER_FILE)).catch((error: unknown) => {
    if (errnoOf(error) === 'ENOTDIR') return '';
    throw error;
  });
  if (text !== null) {
    const marker = parseMarker(text);
    if (marker) return marker;
    throw notOurs(`${dir} is not a folder that pgorbit made: ${MARKER_FILE} in it is not a marker`);
  }
  const entries = await readdir(dir).catch(ifMissing([]));
  if (entries.every(isLitter)) return null;
  throw notOurs(`${dir} has content that pgorbit did not make (no ${MARKER_FILE} in it)`);
}

/**
 * Reads the marker and checks that the folder belongs to this member.
 * @throws `not-ours` if it belongs to another cluster, group or member.
 */
export async function readOwnMarker(
  dir: string,
  owner: Pick<Marker, 'clusterId' | 'group' | 'member'>,
): Promise<Marker | null> {
  const marker = await readMarker(dir);
  if (marker === null) return null;
  if (marker.clusterId !== owner.clusterId) {
    throw notOurs(
      `${dir} belongs to another cluster (${marker.cluster}, id ${marker.clusterId})`,
      'move it away, or give this cluster another name or volume',
    );
  }
  if (marker.group !== owner.group || marker.member !== owner.member) {
    throw notOurs(
      `${dir} belongs to member ${marker.member} of group ${marker.group}, not to ${owner.member} of ${owner.group}`,
      'move it back to where it belongs',
    );
  }
  return marker;
}

const notOurs = (
  message: string,
  hint = 'move it away, or give the member another volume',
): Error => new PgorbitError('not-ours', message, { hint });

/** Whether the file is a temporary one that a crash left while the marker was being written. */
function isLitter(name: string): boolean {
  return name.startsWith(`.${MARKER_FILE}.`) && name.endsWith('.tmp');
}

/** Writes the marker atomically and durably. The folder must exist. */
export async function writeMarker(dir: string, marker: Marker): Promise<void> {
  await writeDurably(join(dir, MARKER_FILE), `${JSON.stringify(marker, null, 2)}\n`, {
    mode: 0o644,
  });
}
