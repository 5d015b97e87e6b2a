/**
 * Operations that change the members or the settings of a group in the manifest. Each one edits the
 * manifest in force (`decide/cluster/edit.ts`) and applies it (`change.ts`).
 */
import { editCluster } from '../../decide/cluster/edit.ts';
import type { ClusterEdit, Edited, NewMember } from '../../model/api.ts';
import type { ChangeOptions, Outcome } from './apply.ts';
import { editManifest } from './change.ts';
import type { Control } from '../control.ts';
import { COPY_TIMEOUT_MS } from '../operate/operate.ts';
import { withCoordinator, withDatanode, type NewNode } from '../../decide/cluster/shards.ts';

/** Adds a member, and returns when it is healthy. */
export const addMember = (control: Control, member: NewMember): Promise<Outcome & Edited> =>
  edit(
    control,
    { kind: 'add', ...member },
    {
      command: `add ${member.role}`,
      ...(member.role === 'standby' ? { timeoutMs: COPY_TIMEOUT_MS } : {}),
    },
  );

/** Adds a datanode or a coordinator to a sharded cluster, and returns when it is ready. */
export async function addNode(
  control: Control,
  kind: 'datanode' | 'coordinator',
  wanted: NewNode,
): Promise<Outcome & { name: string }> {
  let name = '';
  const outcome = await editManifest(control, { command: `add ${kind}` }, ({ text, spec }) => {
    const edited = (kind === 'datanode' ? withDatanode : withCoordinator)(text, spec, wanted);
    name = edited.name;
    return edited.text;
  });
  return { ...outcome, name };
}

/**
 * Removes members, coordinators or datanodes. A member's replication slot and files are deleted. A
 * datanode's rows are first moved to other datanodes. Throws `remove-primary`, `unsafe`.
 */
export const removeMembers = (control: Control, members: string[]): Promise<Outcome & Edited> =>
  edit(control, { kind: 'remove', members }, { command: `remove ${members.join(' ')}` });

/** Adds or removes replicas until the group has `replicas` replicas besides its primary. */
export const scale = (
  control: Control,
  wanted: { replicas: number; group: string | undefined },
): Promise<Outcome & Edited> => edit(control, { kind: 'scale', ...wanted }, { command: 'scale' });

/** Changes settings of a group, and warns if a setting requires a restart. */
export const changeSettings = (
  control: Control,
  settings: Record<string, string | null>,
  { group, restart }: { group: string | undefined; restart: boolean },
): Promise<Outcome & Edited> =>
  edit(control, { kind: 'set', settings, group }, { command: 'set', restart });

async function edit(
  control: Control,
  wanted: ClusterEdit,
  options: ChangeOptions,
): Promise<Outcome & Edited> {
  let edited: Edited = { added: [], removed: [], restarts: [] };
  const outcome = await editManifest(control, options, (current) => {
    const { text, ...rest } = editCluster(wanted, current);
    edited = rest;
    if (wanted.kind === 'set' && wanted.settings['consistency'] === 'eventual')
      control.progress.warn(
        'with consistency=eventual, a read on a replica may miss recent commits, and a query on several datanodes may see only a part of a transaction; no commit is lost',
      );
    if (rest.restarts.length > 0)
      control.progress.warn(
        `${rest.restarts.join(', ')} ${
          options.restart === false
            ? 'takes effect at the next restart'
            : 'needs a restart: replicas first, the primary last, one at a time; clients of each are cut off for a moment'
        }`,
      );
    return text;
  });
  return { ...outcome, ...edited };
}
