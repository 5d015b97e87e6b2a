/** Brings the default commit mode into force in a cluster whose manifest nobody applies again. */
import { SPEC_KEY } from '../../consensus/store.ts';
import { withDefaultCommit } from '../../decide/cluster/commit.ts';
import type { Needs } from '../needs.ts';
import type { ChangeRunner } from './runner.ts';

export async function noteCommit({
  view,
  store,
  changes,
  tell,
}: Needs<'view' | 'store' | 'tell'> & { changes: ChangeRunner }): Promise<void> {
  const due = (): ReturnType<typeof withDefaultCommit> => {
    // A change that waits was planned with the present manifest.
    if (view.cluster === null || view.isPaused || changes.document.pending !== null) return null;
    const agents = Object.entries(view.agents ?? {}).map(([host, { release = null }]) => ({
      host,
      release,
    }));
    return withDefaultCommit(view.cluster.document, agents);
  };
  if (due() === null) return;
  await changes.inTurn(async () => {
    const next = due();
    if (next === null || view.cluster === null) return;
    const { document, revision } = view.cluster;
    const written = await store.compareAndSet(SPEC_KEY, revision, { ...document, ...next });
    if (!written.ok) return;
    changes.restated.set(revision, written.revision);
    for (const { name, commit } of Object.values(next.spec.groups))
      if (commit !== document.spec.groups[name]?.commit)
        tell({
          level: 'info',
          kind: 'voters-change',
          group: name,
          message: `group ${name} switches to quorum commit, which is the default with three or more voters`,
        });
  });
}
