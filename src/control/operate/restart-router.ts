/** Restarts a router or a coordinator. The agent of its host does that without the leading agent. */
import { findRouter } from '../../decide/cluster/routers.ts';
import { withCluster } from '../../common/client/cluster.ts';
import { Deadline, type Control } from '../../common/control.ts';
import type { Operated, Which } from './operate.ts';

const DEFAULT_TIMEOUT_MS = 60_000;
const POLL_MS = 100;

/** Returns null if `which` names no router. */
export async function restartRouter(control: Control, which: Which): Promise<Operated | null> {
  if (which.member === undefined) return null;
  const { progress, signal } = control;
  const wanted = which.group === undefined ? which.member : `${which.group}/${which.member}`;
  return withCluster(control, async (cluster) => {
    const found = findRouter((await cluster.status()).groups, wanted);
    if (found === null) return null;
    const { group, id, label, host, pid } = found;
    progress.warn(`the clients of ${label} are cut off`);
    progress.step(`restart ${label}`);
    await cluster.callHost(host, 'POST /v1/router/restart', { router: id }, { signal });
    progress.background = `The restart of ${label} continues without this command.`;
    for (const deadline = new Deadline(control, DEFAULT_TIMEOUT_MS); ;) {
      const status = await cluster.status();
      const now = findRouter(status.groups, `${group}/${label}`);
      if (now?.pid != null && now.pid !== pid && now.error === null && !now.unchecked) {
        progress.done();
        const { primary } = status.groups.find(({ name }) => name === group)!;
        return { operation: 'restart', group, message: `restarted ${label}`, primary, status };
      }
      await deadline.rest(POLL_MS, () => ({
        message: `${label} accepts no clients: ${now?.error?.message ?? 'it has not restarted yet'}`,
        hint: `see \`pgorbit logs ${group}/${label}\``,
      }));
    }
  });
}
