/**
 * Which release each agent runs. The leading agent learns it from the reports and records it in the
 * document at AGENTS_KEY, so that its successors know the release of a host that is down.
 */
import { changeDocument } from '../../consensus/change.ts';
import { AGENTS_KEY, type StateStore } from '../../consensus/store.ts';
import { isOlder } from '../../contract/release.ts';
import type { AgentsDocument } from '../../contract/documents.ts';

/** The release in the newest report of each host that has reported to this leading agent. */
type Reported = ReadonlyMap<string, { release: string }>;

/**
 * The document with the reported releases; the same object if it has them already. When a host has
 * been downgraded, the silent hosts may have done so too, so theirs are forgotten.
 */
export function withReleases(agents: AgentsDocument, reported: Reported): AgentsDocument {
  const entries = Object.entries(agents);
  const changed = entries.flatMap(([host, { release: before }]) => {
    const now = reported.get(host)?.release;
    return now === undefined || now === before ? [] : [{ before, now }];
  });
  if (changed.length === 0) return agents;
  const wentBack = changed.some(({ before, now }) => before !== undefined && isOlder(now, before));
  return Object.fromEntries(
    entries.map(([host, { release: before, ...entry }]) => {
      const release = reported.get(host)?.release ?? (wentBack ? undefined : before);
      return [host, release === undefined ? entry : { ...entry, release }];
    }),
  );
}

/**
 * The release of a host's agent; null if it is not known. An agent that is connected but has not
 * reported yet may be of another release than the recorded one.
 */
export function releaseOf(
  host: string,
  known: { agents: AgentsDocument | null; reported: Reported; connected: ReadonlySet<string> },
): string | null {
  const reported = known.reported.get(host)?.release;
  if (reported !== undefined || known.connected.has(host)) return reported ?? null;
  return withReleases(known.agents ?? {}, known.reported)[host]?.release ?? null;
}

export async function recordReleases(
  store: Pick<StateStore, 'read' | 'compareAndSet'>,
  agents: AgentsDocument | null,
  reported: Reported,
): Promise<void> {
  if (agents === null || withReleases(agents, reported) === agents) return;
  await changeDocument<AgentsDocument>(
    store,
    AGENTS_KEY,
    (before) => before && withReleases(before, reported),
  );
}
