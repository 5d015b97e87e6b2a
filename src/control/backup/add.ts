/** `pgorbit add backup`: has the manifest edited, and waits for the first backup. */
import { resolve } from 'node:path';
import { withCluster } from '../../common/client/cluster.ts';
import { Deadline, type Control } from '../../common/control.ts';
import { requireRelease } from '../../contract/release.ts';
import { chooseClientGroup } from '../../decide/cluster/names.ts';
import { OBJECT_STORE } from '../../manifest/words.ts';
import type { GroupStatus } from '../../model/api.ts';
import type { NewBackup } from '../../model/requests.ts';
import type { BackupSettings } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Outcome } from '../change/apply.ts';
import { editManifest } from '../change/change.ts';
import { COPY_TIMEOUT_MS } from '../observe/follow.ts';
import { waitFor } from '../observe/wait.ts';
import { repositoryOf } from '../../jobs/repository.ts';
import { isArchived, repositoriesOf } from '../../contract/repositories.ts';

const GOES_ON = 'The agents keep trying without this command: see `pgorbit status`.';

function awaited(group: GroupStatus): string[] {
  const { restorableFrom, running, errors = [] } = repositoriesOf(group)[0]?.backups ?? {};
  if (running?.task === 'full') return [running.progress || 'it begins'];
  if (restorableFrom != null) return [];
  const error = errors.find((one) => one.error.code !== 'locked')?.error;
  if (error === undefined) return ['it has not begun'];
  throw new PgorbitError(error.code, `the first backup has failed: ${error.message}`, {
    hint: [error.hint, GOES_ON].filter(Boolean).join('\n'),
  });
}

export function addBackup(
  control: Control,
  wanted: NewBackup,
): Promise<Outcome & { backup: string; settings: BackupSettings }> {
  const { cwd, progress } = control;
  if (wanted.to.trim() === '')
    throw new PgorbitError('usage', 'the name of the repository is empty', {
      hint: 'name a folder, or s3://BUCKET/PREFIX',
    });
  const to = OBJECT_STORE.test(wanted.to) ? wanted.to : resolve(cwd, wanted.to);
  return withCluster(control, async (cluster) => {
    const before = await cluster.status();
    const answering = before.agents.filter(({ state }) => state !== 'unreachable');
    requireRelease(answering, 'add-backup', '`add backup`');
    const group = chooseClientGroup(before.groups, wanted.group);
    const mayArchive = cluster.file.agents.some(({ host }) =>
      group.members.some((one) => one.host === host),
    );
    // A repository that can't be used is to be refused before the manifest names it.
    const confirm = async (): Promise<boolean> => {
      const env = { ...control.env, PGORBIT_BACKUP_KEY_FILE: undefined };
      if (!isArchived(group) && mayArchive) await repositoryOf({ ...control, env }, to, {}, true);
      return false;
    };
    const edit = { backup: { ...wanted, to } };
    const outcome = await editManifest(control, { command: 'add backup', confirm }, edit);
    progress.step('take the first backup');
    progress.background = GOES_ON;
    const deadline = new Deadline(control, COPY_TIMEOUT_MS);
    const status = await waitFor(control, cluster, deadline, 'for the first backup', ({ groups }) =>
      awaited(chooseClientGroup(groups, wanted.group)),
    );
    progress.done();
    const { backups } = repositoriesOf(chooseClientGroup(status.groups, wanted.group))[0]!;
    const settings = repositoriesOf((await cluster.document()).spec.groups[group.name])[0]!.backup!;
    return { ...outcome, status, backup: backups!.last!.label, settings };
  });
}
