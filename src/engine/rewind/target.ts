/** Checks the data directory that will be rewound, and lists its files. */
import { join } from 'node:path';
import { lstat, readdir, stat } from '../../system/paths/fs.ts';
import { PgorbitError, ifMissing } from '../../system/errors.ts';
import { exists } from '../../system/durable.ts';
import type { ControlData } from '../control.ts';
import { BLOCK } from './paths.ts';
import type { Listing } from './plan.ts';
import { refusal } from './refusal.ts';

/**
 * Throws in the same cases as pg_rewind: `other-cluster` if the database systems differ, `unsafe`
 * if the versions differ or if hint bits may have been changed without WAL.
 */
export async function checkTarget(
  dataDir: string,
  target: ControlData,
  source: ControlData,
  sourceName: string,
): Promise<void> {
  if (target.systemIdentifier !== source.systemIdentifier) {
    throw new PgorbitError(
      'other-cluster',
      `${dataDir} belongs to the database system ${target.systemIdentifier}, ${sourceName} to ${source.systemIdentifier}`,
      {
        hint: 'find out which of the two is the wrong one',
      },
    );
  }
  const refuse = (why: string): PgorbitError =>
    refusal('unsafe', `${dataDir} cannot be rewound: ${why}`);
  if (
    target.pgControlVersion !== source.pgControlVersion ||
    target.catalogVersion !== source.catalogVersion
  )
    throw refuse(`${sourceName} runs a different version of PostgreSQL`);
  if (target.walSegmentSize !== source.walSegmentSize || target.blockSize !== BLOCK)
    throw refuse('its page size or WAL segment size is different');
  if (target.dataChecksumVersion === 0 && !target.walLogHints)
    throw refuse(
      'it has neither data checksums nor wal_log_hints, so not every change of a page is in its WAL',
    );
  if (target.walLevel === 'minimal')
    throw refuse('it ran with wal_level = minimal, so that its WAL is incomplete');
  if (await exists(join(dataDir, 'backup_label')))
    throw refuse(
      'it has a backup_label, which means that an earlier copy or rewind was not completed',
    );
}

/**
 * Lists all files and folders, without the contents of pg_wal. Throws `unsafe` for symbolic links,
 * except pg_wal and the links to this member's tablespaces, which count as folders.
 * @param version the name of PostgreSQL's version folder in each tablespace. Only this folder is
 * listed, because other files in the location may belong to the user.
 */
export async function listTarget(
  dataDir: string,
  version: string,
  signal: AbortSignal,
): Promise<Listing> {
  const listing = new Map<string, number | null>();
  const visit = async (folder: string): Promise<void> => {
    const only = /^pg_tblspc\/\d+$/.test(folder) ? version : null;
    for (const name of await readdir(join(dataDir, folder))) {
      signal.throwIfAborted();
      if (only !== null && name !== only) continue;
      const path = folder === '' ? name : `${folder}/${name}`;
      const read = folder === 'pg_tblspc' ? stat : lstat;
      const found = await read(join(dataDir, path)).catch(ifMissing(null));
      if (found === null) continue;
      if (path === 'pg_wal') {
        listing.set(path, null);
      } else if (found.isDirectory()) {
        listing.set(path, null);
        await visit(path);
      } else if (found.isFile()) {
        listing.set(path, found.size);
      } else {
        throw refusal(
          'unsafe',
          `${join(dataDir, path)} is neither a file nor a folder, and cannot be rewound`,
        );
      }
    }
  };
  await visit('');
  return listing;
}
