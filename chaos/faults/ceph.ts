/** The faults of Ceph, and of the members that attach its image. */
import { sleep } from '../../src/system/lifecycle.ts';
import { until } from '../../src/system/wait.ts';
import type { ChaosHost } from '../host.ts';
import type { Undo } from '../machines/network.ts';
import { choose, type FaultContext } from './context.ts';
import type { Fault } from './plan.ts';
import { cutPower } from './power.ts';

/** Another fault may prevent the failover. */
const FAILOVER_MS = 30_000;
/** After 30 s, Ceph no longer lists a silent client. */
const FORGOTTEN_MS = 35_000;
/** A successor mounts the image and recovers within about this time. */
const RECOVERY_MS = 1_500;

const lost = new Set<string>();

export async function loseOsd({ cluster, note }: FaultContext, { pick }: Fault): Promise<Undo> {
  const ceph = cluster.ceph!;
  const name = choose(
    ceph.osds.map((id) => `osd.${id}`).filter((one) => !lost.has(one)),
    pick[1],
  );
  if (name === undefined) return async () => undefined;
  lost.add(name);
  await ceph.signal('SIGKILL', name);
  note(`${name} is killed`);
  return async () => {
    await ceph.startDaemon(name);
    lost.delete(name);
  };
}

/** Cuts the primary's power, and strikes the host that opens the image next. */
async function atSuccessor(
  context: FaultContext,
  primary: ChaosHost,
  strike: (successor: ChaosHost) => Promise<Undo>,
): Promise<Undo | null> {
  const others = context.cluster.hosts.filter((host) => host !== primary);
  const find = (): ChaosHost | undefined => others.find((host) => host.imageWriters().length > 0);
  const boot = await cutPower(context, [primary]);
  await until(() => find() !== undefined, FAILOVER_MS, 20);
  const successor = find();
  const end = successor === undefined ? null : await strike(successor);
  await boot();
  return end;
}

/** The successor's machine is frozen with the image open, until Ceph has forgotten its client. */
export const lateClient = (
  context: FaultContext,
  { pick }: Fault,
  primary: ChaosHost,
): Promise<Undo | null> =>
  atSuccessor(context, primary, async (successor) => {
    await sleep(pick[1] * RECOVERY_MS);
    const thaw = await successor.stop();
    const forgotten = sleep(FORGOTTEN_MS);
    context.note(`the successor's host ${successor.name} is frozen`);
    return () => forgotten.then(thaw);
  });

export const loseSuccessor = (
  context: FaultContext,
  { pick }: Fault,
  primary: ChaosHost,
): Promise<Undo | null> =>
  atSuccessor(context, primary, async (successor) => {
    await sleep((0.5 + pick[1]) * RECOVERY_MS);
    context.note(`the successor's host ${successor.name} loses its power`);
    return cutPower(context, [successor]);
  });
