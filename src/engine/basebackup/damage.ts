/** Recognizes the damaged page at which a base backup fails, and finds its table or index. */
import { hasCode, PgorbitError } from '../../system/errors.ts';
import type { ServerError } from '../../wire/backend.ts';
import type { Sql } from '../sql.ts';

/** The SQLSTATE with which a base backup ends if a page's checksum was wrong. */
export const DATA_CORRUPTED = 'XX001';

/** The warning of read_file_data_into_buffer() in src/backend/backup/basebackup.c. */
const WARNING = /^checksum verification failed in file "(?:\.\/)?(.+)", block (\d+):/;
const PAGE = /block \d+ of file "(.+)"/;
/** The path of a relation's file ("Database File Layout" in the manual). */
const RELATION_FILE = /(?:^global|^base\/(\d+)|\/PG_\w+\/(\d+))\/(\d+)(?:_[a-z]+)?(?:\.\d+)?$/;

/** A server that does not write its messages in English does not let the page be recognized. */
export const UNNAMED_PAGE = "a page that the server's log names";

/** The page that a notice reports as damaged, in words; null for other notices. */
export function pageInNotice({ message }: Pick<ServerError, 'message'>): string | null {
  const [, file, block] = WARNING.exec(message) ?? [];
  return file === undefined ? null : `block ${block} of file "${file}"`;
}

/** @param server its name or address */
export const pageDamaged = (server: string, page: string, hint?: string): PgorbitError =>
  new PgorbitError('page-damaged', `${server} has a damaged page: ${page}`, { hint });

/** The page in an error of pageDamaged(); null for other errors. */
export const pageInError = (error: unknown): string | null =>
  hasCode(error, 'page-damaged') ? error.message.replace(/^.*? has a damaged page: /, '') : null;

/**
 * Adds the relation and the database to a page of pageInNotice(), as far as the server tells them.
 * Its catalogs may be damaged too, and a database may refuse connections.
 */
export async function withRelation(
  page: string,
  connect: (database: string) => Sql,
): Promise<string> {
  const file = PAGE.exec(page)?.[1] ?? '';
  const [, inBase, inTablespace, node] = RELATION_FILE.exec(file) ?? [];
  if (node === undefined) return page;
  const ask = async (database: string, text: string, params: unknown[]): Promise<string | null> => {
    const sql = connect(database);
    const rows = await sql.query<{ name: string }>(text, params).catch(() => []);
    await sql.close();
    return rows[0]?.name ?? null;
  };
  const oid = inBase ?? inTablespace;
  const database = oid === undefined ? 'postgres' : await ask('postgres', DATABASE, [oid]);
  if (database === null) return page;
  const relation = await ask(database, RELATION, [node, file.replace(/^.*\/(?=PG_\w+\/)/, '')]);
  const names = [relation, oid === undefined ? null : `database ${database}`].filter(Boolean);
  return names.length === 0 ? page : `${page} (${names.join(' in ')})`;
}

const DATABASE = 'select datname as name from pg_catalog.pg_database where oid = $1';

/** Two tablespaces can have files of the same number, so the beginning of the path is compared. */
const RELATION = `
  select case when c.relkind in ('i', 'I') then 'index ' when c.relkind = 'S' then 'sequence '
      when c.relkind = 'm' then 'materialized view ' when c.relkind = 't' then 'TOAST data of table '
      else 'table ' end || coalesce(owner.oid, c.oid)::pg_catalog.regclass::pg_catalog.text as name
  from pg_catalog.pg_class c left join pg_catalog.pg_class owner on owner.reltoastrelid = c.oid
  where pg_catalog.pg_relation_filenode(c.oid) = $1 and pg_catalog.starts_with($2,
    pg_catalog.regexp_replace(pg_catalog.pg_relation_filepath(c.oid), '^pg_tblspc/[0-9]+/', ''))`;
