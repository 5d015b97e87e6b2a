/** The edit of `pgorbit add backup`. Pure. */
import { BACKUP } from '../../manifest/defaults.ts';
import { setEntry, writtenAt } from '../../manifest/edit.ts';
import type { ClusterDocument, StatusDocument } from '../../model/api.ts';
import type { NewBackup } from '../../model/requests.ts';
import { PgorbitError } from '../../system/errors.ts';
import { onlyFollows } from '../adoption/view.ts';
import { chooseClientGroup } from './names.ts';

const plain = (repository: string): string => repository.replace(/\/+$/, '');

/**
 * Gives a group an archive and a schedule, as far as it lacks them. There is no retention unless it
 * is asked for, because the repository may have earlier backups. Throws `usage`.
 */
export function withBackup(
  { manifest: text, spec }: ClusterDocument,
  status: StatusDocument,
  { to, keepDays, group: wanted }: NewBackup,
): string {
  if (onlyFollows(status))
    throw new PgorbitError('usage', `cluster ${spec.cluster} only follows, and takes no backups`, {
      hint:
        status.adoption === undefined
          ? 'add them at the primary site'
          : 'run `pgorbit adopt --finish` first',
    });
  const { name, archive, backup, repositories } = chooseClientGroup(
    Object.values(spec.groups),
    wanted,
  );
  if (repositories !== undefined)
    throw new PgorbitError('usage', `the \`backup\` of group ${name} is a list`, {
      hint: 'add or change an entry in the manifest, and run `pgorbit up`',
    });
  if (archive !== null && plain(archive.to) !== plain(to))
    throw new PgorbitError('usage', `group ${name} already has the repository ${archive.to}`, {
      hint: 'name that one, or change it in the manifest, where `backup` can also be a list; `pgorbit backup --repo REPOSITORY` takes a single backup elsewhere',
    });
  const at = ['groups', name, 'backup'];
  if (writtenAt(text, at) == null)
    text = setEntry(text, ['groups', name], 'backup', { to, full: BACKUP.full });
  else if (backup?.full == null) text = setEntry(text, at, 'full', BACKUP.full);
  return keepDays === undefined ? text : setEntry(text, [...at, 'keep'], 'days', keepDays);
}
