/** The file that keeps the agent of a removed or replaced host from starting again. */
import { join } from 'node:path';
import { NOTICE } from '../../contract/home.ts';
import { readDocument } from '../../contract/read-document.ts';
import type { Notice } from '../../model/agents.ts';
import { writeDurably } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { agentDir, hostDir } from '../../system/home.ts';
import type { AgentName } from './systemd.ts';

const noticeFile = ({ home, cluster, host }: AgentName): string =>
  join(agentDir(home, cluster, host), 'dismissed.json');

export const keepNotice = (place: AgentName, notice: Notice): Promise<void> =>
  writeDurably(noticeFile(place), `${JSON.stringify(notice, null, 2)}\n`);

/** Why the agent of this host must not start; null if it may. */
export async function dismissalOf(place: AgentName): Promise<PgorbitError | null> {
  const notice = await readDocument(NOTICE, noticeFile(place));
  return notice === null ? null : dismissal(place, notice);
}

export const dismissal = ({ home, cluster }: AgentName, notice: Notice): PgorbitError =>
  new PgorbitError(
    'host-removed',
    `this machine is no longer host ${notice.host} of cluster ${cluster}: the host was ${notice.replaced ? 'replaced' : 'removed'} at ${notice.at}, so its servers and routers are stopped`,
    {
      hint: `its data are kept; move or delete ${hostDir(home, cluster, notice.host)} before this machine joins again`,
    },
  );
