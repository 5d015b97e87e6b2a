/** Refuses a hand-over that would empty unlogged tables, or leave logical slots on this site. */
import { mayLose, refusalOf } from '../../decide/group/switchover-losses.ts';
import { inSession, type Sql } from '../../engine/sql.ts';
import { findUnlogged, NOT_EXAMINED } from '../../engine/unlogged-contents.ts';
import type { SiteAnswer } from '../../model/site.ts';
import type { Agent } from '../agent.ts';
import { serversOf } from '../change/phases.ts';
import { currentStatus } from '../status/current-status.ts';

const SEARCH_MS = 10_000;

const unloggedOn = (open: (database: string) => Sql): Promise<string[]> =>
  inSession(open('postgres'), (sql) => findUnlogged(sql, open, { timeoutMs: SEARCH_MS })).catch(
    () => [NOT_EXAMINED],
  );

/** @throws PgorbitError `unsafe` */
export async function refuseSiteLosses(agent: Agent, other: SiteAnswer): Promise<void> {
  const status = await currentStatus(agent);
  const servers = serversOf(agent, status);
  const refusals = status.groups.map(async ({ name, primary }) => {
    const spec = agent.view.cluster!.document.spec.groups[name]!;
    const slots = agent.decider.seen(name)[primary!]?.report.logicalSlots ?? [];
    const copied = other.groups[name]?.slots ?? [];
    const losses = {
      logical_slots: slots.map((slot) => slot.name).filter((slot) => !copied.includes(slot)),
      unlogged_tables: mayLose(spec, 'unlogged_tables')
        ? []
        : await unloggedOn(servers.primary(name)),
    };
    return refusalOf(spec, losses, 'site switchover');
  });
  const refusal = (await Promise.all(refusals)).find((one) => one !== null);
  if (refusal) throw refusal;
}
