/** Checks `backup`: its repository, and what its schedules need. */
import { isOff } from '../engine/settings.ts';
import type { GroupInput } from './check-input.ts';
import { inKey, inValue, valueAt, type Problems } from './problem.ts';
import { INCREMENTAL_SINCE } from '../model/versions.ts';
import type { GroupSpec, RepositorySpec } from '../model/spec.ts';

export function* checkBackup(input: GroupInput): Problems {
  const { spec, group, at: where, isValid } = input;
  const at = [...where, 'backup'];
  if (group.backup === undefined || !isValid(...at)) return;
  const gtm = Object.values(spec.groups).find(({ sharding }) =>
    sharding?.datanodes.includes(group.name),
  );
  if (gtm !== undefined) {
    yield inKey(
      at,
      `datanode \`${group.name}\` is backed up together with the other groups of its sharded cluster`,
      `\`backup\` only in group \`${gtm.name}\``,
    );
    return;
  }
  if (group.repositories === undefined) {
    if (valueAt(input.raw, [...at, 'archive']) !== undefined)
      yield inKey(
        [...at, 'archive'],
        'only the entries of a list have their own `archive`',
        '`archive` beside `backup`, with `to`',
      );
    return yield* checkEntry(input, group, at);
  }
  yield* checkList(input, group.repositories, at);
  for (const [i, entry] of group.repositories.entries())
    yield* checkEntry(input, entry, [...at, String(i)]);
}

const asFolder = (to: string): string => to.replace(/\/*$/, '/');

function* checkList(
  { raw, at: where, isValid }: GroupInput,
  entries: readonly RepositorySpec[],
  at: string[],
): Problems {
  if (valueAt(raw, [...where, 'archive']) != null)
    yield inKey(
      [...where, 'archive'],
      '`backup` is a list, and WAL is archived to each of its repositories',
      'no `archive` here; an entry of the list can have `archive: { source, flush, hosts }`',
    );
  const places = entries.map(({ archive }) => archive.to);
  const isNamed = (i: number): boolean => places[i] !== '' && isValid(...at, String(i), 'to');
  for (const [i, to] of places.entries()) {
    const other = places.slice(0, i).find((one, j) => {
      const [a, b] = [asFolder(one), asFolder(to)];
      return isNamed(i) && isNamed(j) && (a.startsWith(b) || b.startsWith(a));
    });
    if (other !== undefined)
      yield inValue(
        [...at, String(i), 'to'],
        asFolder(other) === asFolder(to)
          ? `the repository ${to} is listed twice`
          : `one of the repositories ${other} and ${to} is inside the other`,
        'a separate place for each entry',
      );
  }
}

function* checkEntry(
  { spec, raw, group, at: where, isValid }: GroupInput,
  { backup, archive }: Pick<GroupSpec, 'backup' | 'archive'>,
  at: string[],
): Problems {
  if (backup === undefined) return;
  if (backup.keep === null && isValid(...at, 'keep') && valueAt(raw, [...at, 'keep']) !== undefined)
    yield inValue(
      [...at, 'keep'],
      '`keep` is empty',
      '`{ days: 14 }`, or no `keep` to keep everything',
    );
  if (!isValid(...at, 'to') || !isValid(...where, 'archive', 'to')) return;
  if (archive === null || archive.to === '') {
    yield inKey(
      at,
      '`backup` names no repository',
      '`to: /srv/backups`, or `to: s3://BUCKET/PREFIX`',
    );
    return;
  }
  if (backup.to !== archive.to)
    yield inValue(
      [...at, 'to'],
      `WAL is archived to ${archive.to}, and a backup needs the WAL in its own repository`,
      'no `to`, or the same place in `backup` and `archive`',
    );
  if (backup.incremental === null || !isValid(...at, 'incremental')) return;
  const { version } = spec.engine;
  if (version !== null && version < INCREMENTAL_SINCE)
    yield inKey(
      [...at, 'incremental'],
      `incremental backups need PostgreSQL ${INCREMENTAL_SINCE} or later, and this is ${version}`,
      'only `full`',
    );
  if (backup.byHand === true)
    yield inKey(
      [...at, 'incremental'],
      'without a schedule for full backups, each backup would depend on all earlier ones for ever',
      'a schedule for `full`, such as `full: sunday 02:30`',
    );
  for (const { name, settings } of Object.values(spec.groups))
    if (name === group.name || group.sharding?.datanodes.includes(name))
      if (isOff(settings['summarize_wal'] ?? 'on'))
        yield inKey(
          [...at, 'incremental'],
          `incremental backups need WAL summaries, but group \`${name}\` has \`summarize_wal: off\``,
          'no such setting, or only `full`',
        );
}
