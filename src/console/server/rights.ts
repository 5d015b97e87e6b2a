/** Gives the console an administrator's rights, in the same way as the command line of its host. */
import { isDeepStrictEqual } from 'node:util';
import { readIdentity } from '../../agent/identity/files.ts';
import { Cluster } from '../../control/cluster.ts';
import type { Control } from '../../control/control.ts';
import { requireRights } from '../../control/machine/joined.ts';
import type { AgentAddress } from '../../model/agents.ts';
import { adminDir } from '../../system/home.ts';

/** The certificate is renewed, and the authority replaced, while the console runs. */
const RECHECK_MS = 3_000;

/** Returns a function that gives the open cluster. It throws like Cluster.open(). */
export function keepOpen(
  control: Control,
  name: string,
  agents: () => readonly AgentAddress[],
): () => Promise<Cluster> {
  let open: { cluster: Cluster; basis: unknown } | null = null;
  let checking: Promise<Cluster> | null = null;
  let checkedAt = -Infinity;

  const check = async (): Promise<Cluster> => {
    await requireRights(control, name);
    const basis = [await readIdentity(adminDir(control.home, name)), agents()];
    // The former one may still be in use. Its connections close when they have become idle.
    if (open === null || !isDeepStrictEqual(basis, open.basis)) {
      const cluster = await Cluster.open(control, name);
      cluster.learn(agents());
      open = { cluster, basis };
    }
    return open.cluster;
  };

  return async () => {
    if (checking === null && (open === null || performance.now() - checkedAt > RECHECK_MS))
      checking = check().finally(() => {
        checking = null;
        checkedAt = performance.now();
      });
    if (open === null) return checking!;
    // No request waits for this host's agent, which may hang.
    checking?.catch(() => undefined);
    return open.cluster;
  };
}
