/** The faults of Ceph, and of the members that attach its image. */
import { imageName } from '../../src/model/ceph.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { until } from '../../src/system/wait.ts';
import type { ChaosHost } from '../host.ts';
import type { Undo } from '../machines/network.ts';
import { CLUSTER } from '../topologies.ts';
import { choose, type FaultContext } from './context.ts';
import type { Fault } from './plan.ts';
import { cutPower } from './power.ts';

/** Another fault may prevent the failover. */
const FAILOVER_MS = 30_000;
/** After 30 s, Ceph no longer lists a silent client. */
const FORGOTTEN_MS = 35_000;
/** A successor mounts the image and recovers within about this time. */
const RECOVERY_MS = 1_500;

const MONITOR = 'mon.a';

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

/** After the restart of the monitor, no client with the former key learns where an OSD has gone. */
export async function newKey(context: FaultContext, fault: Fault): Promise<null> {
  const ceph = context.cluster.ceph!;
  if (lost.has(MONITOR)) return null;
  lost.add(MONITOR);
  await ceph.rotateKey();
  await ceph.signal('SIGKILL', MONITOR);
  await ceph.startDaemon(MONITOR);
  lost.delete(MONITOR);
  context.note('Ceph has a new key, and its monitor was restarted');
  const restart = await loseOsd(context, fault);
  await restart();
  return null;
}

export async function removeSnapshots({ cluster, note }: FaultContext): Promise<null> {
  const ceph = cluster.ceph!;
  const image = `${ceph.pool.pool}/${imageName(CLUSTER, 'main')}`;
  // It fails if the primary removes one of them first.
  await ceph.admin('rbd', 'snap', 'purge', '--no-progress', image).then(
    () => note('all snapshots are removed'),
    (error: unknown) => note(`some snapshots may be left: ${String(error)}`),
  );
  return null;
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
