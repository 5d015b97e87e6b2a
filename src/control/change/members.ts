/** The commands that change the members or the settings of a group, as edits for the agents. */
import type { NewNode } from '../../decide/cluster/shards.ts';
import type { NewMember } from '../../model/api.ts';
import type { Control } from '../../common/control.ts';
import type { ChangeOptions, Outcome } from './apply.ts';
import { editManifest } from './change.ts';
import { COPY_TIMEOUT_MS } from '../observe/follow.ts';

/** Adds a member, and returns when it is healthy. */
export const addMember = (
  control: Control,
  { willReindex, ...member }: NewMember & { willReindex?: boolean | undefined },
): Promise<Outcome> =>
  editManifest(
    control,
    {
      command: `add ${member.role}`,
      willReindex,
      ...(member.role === 'standby' && { timeoutMs: COPY_TIMEOUT_MS }),
    },
    { kind: 'add', ...member },
  );

/** Adds a datanode or a coordinator to a sharded cluster, and returns when it is ready. */
export const addNode = (
  control: Control,
  role: 'datanode' | 'coordinator',
  { group, name, host, port }: NewNode,
): Promise<Outcome> =>
  editManifest(
    control,
    { command: `add ${role}` },
    { kind: 'add-node', role, group, name, host, port },
  );

/** Declares and creates a database, with an owner of the same name. */
export const addDatabase = (
  control: Control,
  name: string,
  group: string | undefined,
): Promise<Outcome> =>
  editManifest(control, { command: 'add database' }, { database: { name, group } });

/**
 * Removes members, coordinators or datanodes. A member's replication slot and files are deleted. A
 * datanode's rows are first moved to other datanodes. Throws `remove-primary`, `unsafe`.
 */
export const removeMembers = (
  control: Control,
  members: string[],
  options: Pick<ChangeOptions, 'confirm'> = {},
): Promise<Outcome> =>
  editManifest(
    control,
    { ...options, command: `remove ${members.join(' ')}` },
    { kind: 'remove', members },
  );

/** Adds or removes replicas until the group has `replicas` replicas besides its primary. */
export const scale = (
  control: Control,
  wanted: { replicas: number; group: string | undefined },
  options: Pick<ChangeOptions, 'confirm'>,
): Promise<Outcome> =>
  editManifest(control, { ...options, command: 'scale' }, { kind: 'scale', ...wanted });

/** Changes settings of a group. */
export function changeSettings(
  control: Control,
  settings: Record<string, string | null>,
  {
    group,
    ...options
  }: { group: string | undefined } & Pick<ChangeOptions, 'restart' | 'dryRun' | 'confirm'>,
): Promise<Outcome> {
  if (settings['consistency'] === 'eventual')
    control.progress.warn(
      'with consistency=eventual, a read on a replica may miss recent commits, and a query on several datanodes may see only a part of a transaction; no commit is lost',
    );
  return editManifest(control, { ...options, command: 'set' }, { kind: 'set', settings, group });
}
