/** Checks `backup`: its repository, and what its schedules need. */
import { isOff } from '../engine/settings.ts';
import type { GroupInput } from './check-input.ts';
import { inKey, inValue, valueAt, type Problems } from './problem.ts';
import { INCREMENTAL_SINCE } from '../model/versions.ts';

export function* checkBackup({ spec, raw, group, at: where, isValid }: GroupInput): Problems {
  const at = [...where, 'backup'];
  const { backup, archive } = group;
  if (backup === undefined || !isValid(...at)) return;
  const groups = Object.values(spec.groups);
  const gtm = groups.find(({ sharding }) => sharding?.datanodes.includes(group.name));
  if (gtm !== undefined) {
    yield inKey(
      at,
      `datanode \`${group.name}\` is backed up together with the other groups of its sharded cluster`,
      `\`backup\` only in group \`${gtm.name}\``,
    );
    return;
  }
  if (backup.keep === null && isValid(...at, 'keep') && valueAt(raw, [...at, 'keep']) !== undefined)
    yield inValue(
      [...at, 'keep'],
      '`keep` is empty',
      '`{ days: 14 }`, or no `keep` to keep everything',
    );
  if (!isValid(...at, 'to') || !isValid(...where, 'archive', 'to')) return;
  if (archive === null) {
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
  if (backup.full === null && valueAt(raw, [...at, 'full']) === undefined)
    yield inKey(
      [...at, 'incremental'],
      'without a schedule for full backups, each backup would depend on all earlier ones for ever',
      'also `full`, such as `full: sunday 02:30`',
    );
  for (const { name, settings } of groups)
    if (name === group.name || group.sharding?.datanodes.includes(name))
      if (isOff(settings['summarize_wal'] ?? 'on'))
        yield inKey(
          [...at, 'incremental'],
          `incremental backups need WAL summaries, but group \`${name}\` has \`summarize_wal: off\``,
          'no such setting, or only `full`',
        );
}
