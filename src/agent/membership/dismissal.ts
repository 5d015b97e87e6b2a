/**
 * The side of a machine that the cluster has removed or replaced in its absence: its agent finds
 * that out, and never starts again.
 */
import { join } from 'node:path';
import { decode, decodeText } from '../../contract/format.ts';
import { NOTICE } from '../../contract/home.ts';
import type { Notice } from '../../model/agents.ts';
import { readText, writeDurably } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { agentDir, hostDir } from '../../system/home.ts';
import type { Lifecycle } from '../../system/lifecycle.ts';
import type { Agent } from '../agent.ts';
import { fingerprintOf } from '../identity/ca.ts';
import { concerns } from '../identity/notice.ts';
import { askUnverified } from '../rpc/guest.ts';

const ASK_EVERY_MS = 1_500;

/** Asks the other agents for a notice while this agent has no contact with a leading one. */
export function watchForDismissal(
  life: Lifecycle,
  agent: Agent,
  leader: () => string | null,
): void {
  const self = agent.config.host;
  let wasAlone = false;
  life.every(ASK_EVERY_MS, 'asking whether this host was removed', async () => {
    const isAlone = ![self, ...agent.transport.connected()].includes(leader() ?? '');
    // An ordinary election is over before the second look.
    const asks = wasAlone && isAlone;
    wasAlone = isAlone;
    if (!asks) return;
    const { identity } = agent.credentials;
    const others = agent.agents().filter(({ host }) => host !== self);
    const request = { certificate: fingerprintOf(identity.cert) };
    await Promise.allSettled(
      others.map(async (other) => {
        const answer = await askUnverified(other, 'POST /v1/notice', request, life.signal);
        const notice = answer.notice && decode(NOTICE, answer.notice, 'the notice');
        if (notice !== null && concerns(notice, identity))
          agent.shutDown({ stopMembers: true, leave: false, notice });
      }),
    );
  });
}

interface HostPlace {
  home: string;
  cluster: string;
  host: string;
}

const noticeFile = ({ home, cluster, host }: HostPlace): string =>
  join(agentDir(home, cluster, host), 'dismissed.json');

export const keepNotice = (place: HostPlace, notice: Notice): Promise<void> =>
  writeDurably(noticeFile(place), `${JSON.stringify(notice, null, 2)}\n`);

/** Why the agent of this host must not start; null if it may. */
export async function dismissalOf(place: HostPlace): Promise<PgorbitError | null> {
  const file = noticeFile(place);
  const text = await readText(file);
  return text === null ? null : dismissal(place, decodeText(NOTICE, text, file));
}

export const dismissal = ({ home, cluster }: HostPlace, notice: Notice): PgorbitError =>
  new PgorbitError(
    'host-removed',
    `this machine is no longer host ${notice.host} of cluster ${cluster}: the host was ${notice.replaced ? 'replaced' : 'removed'} at ${notice.at}, so its servers and routers are stopped`,
    {
      hint: `its data are kept; move or delete ${hostDir(home, cluster, notice.host)} before this machine joins again`,
    },
  );
