/**
 * A new agent takes the place of the one that runs on its host, so quickly that no lease expires.
 * It has loaded its code before it stops its predecessor. If that was the leading agent, it is
 * elected at once, without the usual timeout. docs/upgrade.md describes what users see.
 */
import { isDeepStrictEqual } from 'node:util';
import { FileLog } from '../../consensus/log/file-log.ts';
import { isOlder, RELEASE } from '../../contract/release.ts';
import { raftDir } from '../../system/home.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { Identity } from '../../common/identity/ca.ts';
import { Seal } from '../../common/identity/seal.ts';
import { stopAgent, refuseDowngrade, tryAgent } from '../../common/process/launch.ts';
import { LEADER, runningAgent } from '../../common/process/pid-file.ts';
import { guardFormer } from '../compat.ts';

export interface Predecessor {
  /** Whether it was the leader of the term that it has left on disk. */
  led: boolean;
  /** Whether it had caught up with a leading agent, so that the state on disk is not an old one. */
  current: boolean;
}

const POLL_MS = 5;
const ASK_MS = 5_000;

/**
 * Stops the agent that runs in `dir`, and returns as soon as it has given up the folder.
 * @returns null if no agent was running
 * @throws the errors of refuseDowngrade() and stopAgent()
 */
export async function takeOver(
  home: string,
  dir: string,
  host: string,
  identity: Identity,
): Promise<Predecessor | null> {
  const agent = await runningAgent(dir);
  if (agent === null) return null;
  refuseDowngrade(host, agent);
  const vote = await FileLog.termAndVote(raftDir(dir));
  const { listens, release } = agent;
  // Repeating what the agent has announced about itself changes nothing. With a host's certificate
  // it succeeds only on the leading agent, in every release.
  const led =
    listens !== null &&
    (await tryAgent({ ...listens, host }, identity, async (client) => {
      const { publicKey: seal } = await Seal.open(dir);
      await client.call('POST /v1/announce', { ...listens, seal }, { timeoutMs: ASK_MS });
      return true;
    })) === true;
  if (listens !== null && isOlder(release, RELEASE))
    await tryAgent({ ...listens, host }, identity, (client) => guardFormer(client, home, ASK_MS));
  const stopping = stopAgent(dir);
  while ((await runningAgent(dir))?.pid === agent.pid)
    await Promise.race([stopping, sleep(POLL_MS)]);
  // Terms only grow. If the term is still the same, it is the one in which the agent was leading.
  const sameTerm = isDeepStrictEqual(vote, await FileLog.termAndVote(raftDir(dir)));
  return { led: led && sameTerm, current: led || !agent.waitsFor.includes(LEADER) };
}
