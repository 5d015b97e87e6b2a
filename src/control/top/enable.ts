/** Turns pg_stat_statements on: preloads its library, and creates the extension. */
import type { Cluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { requireRelease } from '../../contract/release.ts';
import { groupAmong } from '../../decide/cluster/names.ts';
import { librariesIn } from '../../engine/builds/needs.ts';
import type { Change } from '../../manifest/diff.ts';
import { PgorbitError } from '../../system/errors.ts';
import { editManifest } from '../change/change.ts';
import { LIMITS, withDatanodes } from './look.ts';
import { releasedSettings } from '../../engine/extensions.ts';

const SETTING = 'shared_preload_libraries';
const LIBRARY = 'pg_stat_statements';

interface EnableOptions {
  group: string | undefined;
  restart: boolean;
  confirm: (consequences: string[]) => Promise<void>;
}

/** @returns with `pending`, the groups in which it is not on yet, and why */
export async function enableStatements(
  control: Control,
  cluster: Cluster,
  { group: named, restart, confirm }: EnableOptions,
): Promise<{ changes: Change[]; pending: { group: string; reason: string }[] }> {
  const { groups, agents } = await cluster.status();
  requireRelease(agents, 'top', '`pgorbit top enable`');
  cluster.learn(agents);
  const names =
    named === undefined ? groups.map(({ name }) => name) : withDatanodes(groupAmong(groups, named));

  /** Returns why the extension does not work yet, or null. */
  const install = async (group: string, dryRun: boolean): Promise<string | null> => {
    const { members, primary } = groupAmong((await cluster.status()).groups, group);
    const found = members.find(({ name }) => name === primary);
    if (found === undefined) return 'the extension has to be created where the primary is';
    const request = { group, member: found.name, dryRun };
    const answer = await cluster.callHost(found.host, 'POST /v1/top/statements', request, LIMITS);
    if (answer.isLoaded) return null;
    if (dryRun || !restart || found.pendingRestart.includes(SETTING))
      return 'it waits for `pgorbit restart`';
    throw new PgorbitError('operation-failed', `${found.name} has not loaded ${LIBRARY}`, {
      hint: `if ALTER SYSTEM has set ${SETTING}, add the library there; then run \`pgorbit restart\``,
    });
  };
  /** The new value of the setting; null if it has the library. */
  const extended = async (group: string): Promise<string | null> => {
    const value = releasedSettings((await cluster.document()).spec.groups[group]!)[SETTING] ?? '';
    const libraries = librariesIn(value);
    if (libraries.some((path) => /(?:^|\/)pg_stat_statements(?:\.so)?$/.test(path))) return null;
    return libraries.length === 0 ? LIBRARY : `${value}, ${LIBRARY}`;
  };

  const lacking: string[] = [];
  for (const group of names) {
    await install(group, true);
    if ((await extended(group)) !== null) lacking.push(group);
  }
  if (restart && lacking.length > 0)
    await confirm([`this restarts the members of ${lacking.join(', ')}`]);
  const changes: Change[] = [];
  const pending: { group: string; reason: string }[] = [];
  for (const group of names) {
    const value = await extended(group);
    if (value !== null) {
      const edit = { kind: 'set', group, settings: { [SETTING]: value } } as const;
      changes.push(
        ...(await editManifest(control, { command: 'top enable', restart }, edit)).changes,
      );
    }
    const reason = await install(group, false);
    if (reason !== null) pending.push({ group, reason });
  }
  return { changes, pending };
}
