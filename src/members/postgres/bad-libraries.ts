/**
 * Takes back a library that ALTER SYSTEM has named for new sessions, if their logins fail because of
 * it. Whoever has set it can't log in any more to do so.
 */
import type { Member } from './member.ts';

const ALTERED = `select lower(name) as name, setting from pg_file_settings
  where lower(name) in ('session_preload_libraries', 'local_preload_libraries')
    and sourcefile like '%/postgresql.auto.conf'`;

/** Whether the error quotes one of the libraries, by its name or its path. */
const blames = (message: string, libraries: string): boolean =>
  (libraries.match(/[^\s,"]+/g) ?? []).some((library) =>
    [...message.matchAll(/["«»]\s*([^"«»\s]+)/g)].some(([, quoted]) =>
      [library, `${library}.so`].some((name) => `/${quoted}`.endsWith(`/${name}`)),
    ),
  );

export async function takeBackLibraries(member: Member): Promise<void> {
  const refusal = member.observer.problems.present.find(({ code }) => code === 'clients-refused');
  if (refusal === undefined || member.observation === null) return;
  const sql = member.sql();
  for (const { name, setting } of await sql.query<{ name: string; setting: string }>(ALTERED)) {
    if (!blames(refusal.message, setting)) continue;
    await sql.query(`alter system reset ${name}`);
    await sql.reload();
    member.tell({
      level: 'warning',
      kind: 'setting-put-back',
      message: `${member.place.member}: ALTER SYSTEM had set ${name} to ${setting}, which is removed, because ${refusal.message}`,
    });
  }
}
