/** Checks `archive`: the repository, the source of the WAL, and the hosts that may archive. */
import { relative } from 'node:path';
import { inValue, valueAt, type Problems } from './problem.ts';
import type { GroupInput } from './check-input.ts';
import { OBJECT_STORE, suggest } from './words.ts';
import { BUCKET_NAME } from '../model/backups.ts';
import type { ArchiveSettings } from '../model/spec.ts';

export function* checkArchives(input: GroupInput): Problems {
  const { raw, group, at: where, isValid } = input;
  // A datanode may have its archives from the gtm.
  if (['archive', 'backup'].every((key) => valueAt(raw, [...where, key]) == null)) return;
  for (const [i, { archive }] of (group.repositories ?? []).entries()) {
    const entry = [...where, 'backup', String(i)];
    if (archive.to !== '' && isValid(...entry, 'to'))
      yield* checkArchive(input, archive, entry, [...entry, 'archive']);
  }
  const at = [...where, valueAt(raw, [...where, 'archive']) == null ? 'backup' : 'archive'];
  if (group.repositories === undefined && group.archive !== null && isValid(...at))
    yield* checkArchive(input, group.archive, at, at);
}

/** `owner` is the path of the mapping with `to`, and `at` that of the other keys. */
function* checkArchive(
  { spec, group, isValid }: GroupInput,
  { to, source, hosts }: ArchiveSettings,
  owner: string[],
  at: string[],
): Problems {
  const members = Object.values(group.members);

  if (OBJECT_STORE.test(to)) {
    const bucket = /^s3:\/\/([^/]+)/i.exec(to)?.[1];
    if (bucket === undefined)
      yield inValue(
        [...owner, 'to'],
        `${to} is neither a folder nor an s3:// URL`,
        'a folder, or `s3://BUCKET/PREFIX`',
      );
    else if (!BUCKET_NAME.pattern.test(bucket))
      yield inValue([...owner, 'to'], 'the name of the bucket is not valid', BUCKET_NAME.rule);
  } else {
    // An archive must survive the loss of the data that it protects.
    const volume = Object.values(spec.volumes).find(
      (one) => !relative(one.path, to).startsWith('..'),
    );
    if (volume !== undefined)
      yield inValue(
        [...owner, 'to'],
        `${to} is on volume \`${volume.name}\`, so the archive would be lost together with the data`,
        'a folder on another disk',
      );
  }

  const hasSource = source === 'primary' || members.some(({ role }) => role === source);
  if (source !== null && !hasSource && isValid(...at, 'source'))
    yield inValue(
      [...at, 'source'],
      `group \`${group.name}\` has no ${source}`,
      'no `source`, or `source: primary`',
    );

  if (hosts === null || !isValid('groups', group.name, 'members')) return;
  const present = [...new Set(members.map(({ host }) => host))];
  for (const [i, name] of hosts.entries())
    if (!present.includes(name))
      yield inValue(
        [...at, 'hosts', String(i)],
        `group \`${group.name}\` has no member on host \`${name}\``,
        suggest(name, present, 'a host of one of its members'),
      );
}
