/**
 * Restores only some databases. The others keep their folders, and get sparse files into which their WAL
 * is replayed: the first change of a page after the start of a backup carries the whole page.
 *
 * They lack PG_VERSION, so nobody can connect to them. Neither can anybody connect to a database that
 * the replay creates by copying their files.
 */
import type { BackupInfo } from '../../contract/backups.ts';
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import { inSession, type Sql } from '../../engine/sql.ts';
import { withFile } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { inside } from '../../system/files.ts';
import { PATIENT } from '../copy/cut-off.ts';
import { isFileOf } from '../database-files.ts';
import { explainStore } from '../folder-store.ts';
import { BLOCK_BYTES, SEGMENT_BLOCKS, standsFor } from '../incremental/header.ts';
import { checkLineage, lineageOf } from '../incremental/lineage.ts';
import { pickFiles } from '../incremental/pick.ts';
import { CatalogFiles } from '../mistakes/catalogs/files.ts';
import { DATABASE, nameOf, oidOf } from '../mistakes/catalogs/rows.ts';
import type { SystemFolder } from '../repository.ts';
import { PARTIAL_COPY_OF } from '../../model/restore.ts';

export const RESTORES_ALL =
  'the replay needs one of the other databases, so the restore begins again with all of them';

/** Every server needs these. */
const ALWAYS = ['postgres', 'template0', 'template1'];
const SHARED_MAP = 'global/pg_filenode.map';
/** Replay creates a missing file, but fills it with real zeros up to the page that it needs. */
const SPARSE_FROM_BYTES = 256 * 1024;

/** What a restore leaves out of a backup. */
export interface Omission {
  /** The names or OIDs of the databases that must be whole at the target. */
  wanted: readonly (string | number)[];
  /** The OIDs of the others. */
  databases: number[];
  /** The size of their files in each backup of the lineage. */
  bytes: number[];
  /** The sparse files, with their sizes. */
  files: Map<string, number>;
}

/**
 * The backup's pg_database is not consistent without the WAL, so this is a guess that requireWhole()
 * has to confirm. Undefined if there is nothing to leave out.
 */
export async function planOmission(
  system: SystemFolder,
  info: BackupInfo,
  chosen: Omission['wanted'],
  signal: AbortSignal,
): Promise<Omission | undefined> {
  const lineage = await checkLineage(await lineageOf(system, info));
  const read = async (path: string): Promise<Buffer | undefined> =>
    (await pickFiles(lineage, [path], system.store.atOnce, signal)).get(path);
  const catalogs = new CatalogFiles(info.major);
  catalogs.noteMap(0, (await read(SHARED_MAP))!);
  const { number, file } = catalogs.all().find((one) => one.file === catalogs.mapped(0, DATABASE))!;
  file.load(0, (await read(`global/${number}`)) ?? Buffer.alloc(0));
  const rows = [...file.tuples()].map(({ row }) => row);
  const wanted = [...ALWAYS, ...chosen];
  const others = new Set(rows.map(oidOf));
  for (const row of rows)
    if (wanted.includes(nameOf(row)) || wanted.includes(oidOf(row))) others.delete(oidOf(row));
  if (others.size === 0) return undefined;

  const databases = [...others];
  let files = new Map<string, number>();
  const bytes = lineage.map(({ manifest }) => {
    const omitted = [...manifest.files.values()].filter(({ path }) => isFileOf(databases, path));
    // A file has grown by no more than the blocks that an incremental backup has of it.
    files = new Map(
      omitted.map(({ path, size }) => {
        const whole = standsFor(path);
        return whole === null ? [path, size] : [whole, size + (files.get(whole) ?? 0)];
      }),
    );
    return omitted.reduce((sum, { size }) => sum + size, 0);
  });
  return { wanted, databases, bytes, files };
}

/** The backups of a lineage, each with the size that a restore takes from it. Pure. */
export const withoutOmitted = (
  lineage: readonly { info: BackupInfo }[],
  omission: Omission | undefined,
): BackupInfo[] =>
  lineage.map(({ info }, at) => ({ ...info, bytes: info.bytes - (omission?.bytes[at] ?? 0) }));

export async function makeSparseFiles(dataDir: string, { files }: Omission): Promise<void> {
  for (const [path, size] of files) {
    if (size < SPARSE_FROM_BYTES) continue;
    const blocks = Math.min(SEGMENT_BLOCKS, Math.floor(size / BLOCK_BYTES));
    await withFile(inside(dataDir, path), 'wx', (file) =>
      file.truncate(blocks * BLOCK_BYTES),
    ).catch((error: unknown) => {
      throw explainStore(error, dataDir);
    });
  }
}

/** A wanted database may have had another name in the backup, or be a later copy of an omitted one. */
export async function requireWhole(sql: Sql, { wanted }: Omission): Promise<void> {
  const hollow = await sql.query<{ oid: number; name: string }>(
    `select d.oid, datname as name from pg_database d, pg_control_system(), pg_stat_file(
       case dattablespace when 1663 then 'base' else format('pg_tblspc/%s/PG_%s_%s', dattablespace,
         current_setting('server_version_num')::int / 10000, catalog_version_no) end || format('/%s/PG_VERSION', d.oid), true)
     where size is null`,
    [],
    PATIENT,
  );
  if (hollow.some(({ oid, name }) => wanted.includes(oid) || wanted.includes(name)))
    throw new PgorbitError('operation-failed', 'a database that was left out is needed');
}

/**
 * Also marks the data as a part of the cluster `source`, for the status.
 * @throws `usage` if one of the `chosen` databases does not exist
 */
export function dropOtherDatabases(
  connect: (database: string) => Sql,
  chosen: readonly string[],
  source: string,
): Promise<void> {
  return inSession(connect('postgres'), async (sql) => {
    const run = <T extends object>(text: string, ...params: unknown[]): Promise<T[]> =>
      sql.query<T>(text, params, PATIENT);
    const all = await run<{ oid: number; name: string; prepared: string[] }>(
      'select oid, datname as name, array(select gid from pg_prepared_xacts where database = datname) as prepared from pg_database order by 2',
    );
    const unknown = chosen.find((one) => !all.some(({ name }) => name === one));
    if (unknown !== undefined)
      throw new PgorbitError(
        'usage',
        `there was no database ${quoteIdent(unknown)} at the target`,
        {
          hint: `choose another moment with --at, or one of these: ${all.map(({ name }) => quoteIdent(name)).join(', ')}`,
        },
      );
    for (const { oid, name, prepared } of all) {
      if (ALWAYS.includes(name) || chosen.includes(name)) continue;
      // DROP SUBSCRIPTION would need a session in that database, and would drop the source's slot.
      await run(
        `with gone as (delete from pg_subscription where subdbid = $1 returning tableoid, oid),
           owners as (delete from pg_shdepend where (classid, objid) in (table gone))
         update pg_database set datistemplate = false, datallowconn = true where oid = $1`,
        oid,
      );
      // This fails in an omitted database, and the restore is then repeated with it.
      for (const gid of prepared)
        await inSession(connect(name), (own) =>
          own.query(`rollback prepared ${quoteLiteral(gid)}`, [], PATIENT),
        );
      await run(`drop database ${quoteIdent(name)}`);
    }
    await run(`alter role all set ${PARTIAL_COPY_OF} = ${quoteLiteral(source)}`);
  });
}
