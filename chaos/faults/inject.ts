/** Injects the faults of a plan into the cluster. */
import { Prng } from '../../sim/kernel/prng.ts';
import { Lifecycle, sleep } from '../../src/system/lifecycle.ts';
import { sendSignal, withDescendants } from '../../src/system/proc.ts';
import { NOTICE_MS } from '../health.ts';
import type { ChaosHost } from '../host.ts';
import type { Traffic, Undo } from '../machines/network.ts';
import { AGENT_PORT, CEPH, FAR, NEAR, STORAGE } from '../topologies.ts';
import { lateClient, loseOsd, loseSuccessor, newKey, removeSnapshots } from './ceph.ts';
import { addTemporaryMember, command } from './commands.ts';
import { aimedAt, choose, type FaultContext } from './context.ts';
import { freezePrimary, killInFailover, killInSwitchover } from './pgbouncer.ts';
import { losesDisk, type Fault, type FaultKind } from './plan.ts';
import { cutPower, loseFolder, revertDisk, secondFailure, wipe } from './power.ts';
import { fillServer, pauseReplay, slowReplay, thenDisconnect, writeBulk } from './servers.ts';

const BREATH_MS: readonly [number, number] = [150, 2_000];
const NBD_PORTS: readonly [number, number] = [10_809, 10_999];
/** The load writes about 20 Mbit/s of WAL, which crosses the network five times. */
const SLOW_MBITS = [10, 20, 50];
const LOST_PERCENT = [2, 10, 30];

interface Scene extends FaultContext {
  fault: Fault;
  /** The host that the fault is aimed at. */
  host: ChaosHost;
  others: ChaosHost[];
  /** One of the others. */
  peer: ChaosHost;
  near: { address: string };
  far: { address: string };
}

/** Starts a fault. Returns the function that ends it, or null if it has found nothing to hit. */
type Start = (scene: Scene) => Undo | null | Promise<Undo | null>;

const STARTS: Record<FaultKind, Start> = {
  'kill-postgres': ({ host }) => kill(host.postmasters()),
  'kill-family': ({ host }) => kill(withDescendants(host.postmasters())),
  'kill-logger': ({ host }) => kill(host.members()),
  'kill-agent': ({ host, fault }) => {
    host.holdAgent(fault.lasts);
    return kill([...host.keepers(), ...host.agents()]);
  },
  'kill-host': async ({ host, fault }) => {
    host.holdAgent(fault.lasts);
    await host.signalAll('SIGKILL');
    return done;
  },
  'freeze-host': ({ host }) => host.stop(),
  'freeze-agent': ({ host }) => stop(host, host.agents()),
  'freeze-member': ({ host }) => stop(host, withDescendants(host.members())),
  'stop-postmaster': ({ host }) => stop(host, host.postmasters()),
  isolate: (scene) => block(scene, ...bothWays([scene.host], rest(scene))),
  'isolate-out': (scene) => block(scene, { from: [scene.host], to: rest(scene) }),
  'isolate-in': (scene) => block(scene, { from: rest(scene), to: [scene.host] }),
  'isolate-with-client': (scene) =>
    block(scene, ...bothWays([scene.host, scene.near], [...scene.others, scene.far])),
  'cut-pair': (scene) => block(scene, ...bothWays([scene.host], [scene.peer])),
  'cut-pair-one-way': (scene) => block(scene, { from: [scene.host], to: [scene.peer] }),
  'block-port': (scene) => {
    const { host, status } = scene;
    const members = status().groups[0]?.members.filter((one) => one.host === host.name) ?? [];
    return block(scene, ...members.map(({ port }) => ({ from: rest(scene), to: [host], port })));
  },
  unplug: ({ host }) => host.unplug(),
  storm: (scene) => repeat(scene, () => kill(aimedAt(scene, scene.fault).postmasters())),
  flap: (scene) => repeat(scene, STARTS.isolate),
  stutter: (scene) => repeat(scene, STARTS['freeze-host']),
  'fill-disk': ({ host }) => host.fillDisk(),
  'freeze-disk': ({ host }) => host.freezeDisk(),
  'power-cut': (scene) => cutPower(scene, [scene.host]),
  'power-cut-two': (scene) => cutPower(scene, [scene.host, scene.peer]),
  'power-cut-all': (scene) => cutPower(scene, scene.cluster.hosts),
  'revert-disk': (scene) => revertDisk(scene, scene.fault, scene.host, [scene.host]),
  'revert-all-off': (scene) => revertDisk(scene, scene.fault, scene.host, scene.cluster.hosts),
  'revert-wal': (scene) => loseFolder(scene, scene.host, 'wal', scene.fault),
  'revert-data': (scene) => loseFolder(scene, scene.host, 'data', scene.fault),
  'wipe-wal': (scene) => loseFolder(scene, scene.host, 'wal', null),
  'wipe-data': (scene) => loseFolder(scene, scene.host, 'data', null),
  wipe: (scene) => wipe(scene, scene.host),
  'cut-storage': (scene) => block(scene, ...bothWays([scene.host], [storageOf(scene)])),
  'cut-agents': (scene) =>
    block(scene, ...bothWays([scene.host], scene.others, { port: AGENT_PORT })),
  'isolate-but-nbd': (scene) =>
    block(scene, ...bothWays([scene.host], scene.others, { except: NBD_PORTS })),
  'power-cut-storage': (scene) => cutPower(scene, [scene.host]),
  'fill-volume': ({ host }) => host.fillVolume(),
  'kill-exporter': (scene) => kill(exportersOf(scene)),
  'stop-exporter': (scene) => stop(storageOf(scene), exportersOf(scene)),
  'kill-nbd-client': ({ host, fault }) => kill(choose(host.nbdClients(), fault.pick[1])),
  'lose-osd': (scene) => loseOsd(scene, scene.fault),
  'cut-ceph': (scene) => block(scene, ...bothWays([scene.host], [scene.cluster.lab.client(CEPH)])),
  'cut-ceph-for-all': (scene) =>
    block(scene, ...bothWays(scene.cluster.hosts, [scene.cluster.lab.client(CEPH)])),
  'stop-ceph-client': ({ host }) => stop(host, host.imageWriters()),
  'new-key': (scene) => newKey(scene, scene.fault),
  'remove-snapshots': removeSnapshots,
  'late-client': (scene) => lateClient(scene, scene.fault, scene.host),
  'lose-successor': (scene) => loseSuccessor(scene, scene.fault, scene.host),
  'freeze-primary': (scene) => freezePrimary(scene, scene.host),
  'kill-supervisor': (scene) => repeat(scene, () => kill(scene.host.supervisors())),
  'kill-supervisors-in-switchover': killInSwitchover,
  'kill-supervisors-in-failover': (scene) => killInFailover(scene, scene.fault, scene.host),
  'slow-network': ({ host, fault }) => host.slowDown(choose(SLOW_MBITS, fault.pick[1])),
  'lossy-link': (scene) => {
    const percent = choose(LOST_PERCENT, scene.fault.pick[1]);
    return block(scene, ...bothWays([scene.host], rest(scene), { percent }));
  },
  'short-blackout': (scene) => STARTS.isolate(scene),
  'short-cut-pair': (scene) => STARTS['cut-pair'](scene),
  'short-pause-agent': (scene) => STARTS['freeze-agent'](scene),
  'short-pause-host': (scene) => STARTS['freeze-host'](scene),
  'slow-replay': slowReplay,
  'slow-replay-cut': (scene) => thenDisconnect(scene, slowReplay(scene)),
  'pause-replay': pauseReplay,
  'pause-replay-cut': (scene) => thenDisconnect(scene, pauseReplay(scene)),
  'fill-primary': (scene) => fillDisks(scene, [scene.host]),
  'fill-followers': (scene) => fillDisks(scene, scene.others),
  'fill-all': (scene) => fillDisks(scene, scene.cluster.hosts),
  'fill-server': (scene) => fillServer(scene, scene.host),
  'lose-agent': (scene) => STARTS['kill-agent'](scene),
  'hang-agent': (scene) => STARTS['freeze-agent'](scene),
  'absent-agent': async (scene) => {
    const end = await STARTS['kill-agent'](scene);
    await sleep(NOTICE_MS);
    await command(scene, 'switchover');
    return end;
  },
  'broken-link': (scene) => {
    const leader = aimedAt(scene, { ...scene.fault, aim: 'leader' });
    return STARTS['cut-pair'](leader === scene.host ? scene : { ...scene, peer: leader });
  },
  'read-only-disk': async (scene) => {
    await scene.host.machine.makeReadOnly();
    return async () => (await cutPower(scene, [scene.host]))();
  },
  'second-failure': (scene) => secondFailure(scene, scene.host),
  switchover: (scene) => {
    const ended = command(scene, 'switchover');
    return () => ended;
  },
  'add-and-remove': (scene) => addTemporaryMember(scene, scene.fault),
};

const isCommand = (kind: FaultKind): boolean => kind === 'switchover' || kind === 'add-and-remove';

/** Starts and ends each fault at its time, and reports those that have hit something. */
export async function injectFaults(
  context: FaultContext,
  faults: readonly Fault[],
  onHit: (kind: FaultKind) => void,
): Promise<void> {
  const began = performance.now();
  const play = async (fault: Fault, after: readonly Promise<void>[] = []): Promise<void> => {
    await sleep(began + fault.at - performance.now());
    const started = performance.now();
    const end = await start(context, fault);
    if (end === null) return context.note(`${fault.kind} has found nothing to hit`);
    onHit(fault.kind);
    // A hundred logins take seconds, in which the server is not full yet.
    await sleep(fault.lasts - (fault.kind === 'fill-server' ? 0 : performance.now() - started));
    await Promise.allSettled(after);
    await end();
    if (fault.lasts > 0) context.note(`${fault.kind} (${fault.aim}) ends`);
  };
  const commands = faults.filter(({ kind }) => isCommand(kind)).map((fault) => play(fault));
  const passing = faults
    .filter(({ kind }) => !isCommand(kind) && !losesDisk(kind))
    .map((fault) => play(fault));
  const last = faults.filter(({ kind }) => losesDisk(kind)).map((fault) => play(fault, passing));
  for (const outcome of await Promise.allSettled([...commands, ...passing, ...last]))
    if (outcome.status === 'rejected') throw outcome.reason;
}

async function start(context: FaultContext, fault: Fault): Promise<Undo | null> {
  const { cluster, note } = context;
  const { kind, aim, lasts, pick } = fault;
  const host = aimedAt(context, fault);
  const others = cluster.hosts.filter((one) => one !== host);
  const peer = choose(others, pick[1]);
  if (!isCommand(kind)) {
    const one = victimsOf(kind, host);
    const victims = /pair|two/.test(kind) ? `${one} and ${peer.name}` : one;
    note(
      `${kind} of ${victims} (${aim})${lasts === 0 ? '' : ` for ${(lasts / 1000).toFixed(1)} s`}`,
    );
    if (!host.isOn && !losesDisk(kind) && !kind.startsWith('power-cut')) return null;
  }
  const [near, far] = [cluster.lab.client(NEAR), cluster.lab.client(FAR)];
  return STARTS[kind]({ ...context, fault, host, others, peer, near, far });
}

function victimsOf(kind: FaultKind, { name }: ChaosHost): string {
  if (kind === 'power-cut-all' || kind === 'fill-all' || kind.endsWith('-switchover'))
    return 'all hosts';
  if (kind === 'fill-followers') return `all hosts but ${name}`;
  return kind.includes('-replay') ? 'all replicas' : name;
}

/** The load alone might fit into the files that the servers have already. */
async function fillDisks(scene: Scene, hosts: readonly ChaosHost[]): Promise<Undo> {
  const ends = await Promise.all(hosts.map((host) => host.fillDisk()));
  await writeBulk(scene);
  return async () => void (await Promise.all(ends.map((end) => end())));
}

const done: Undo = async () => undefined;

const kill = (pids: readonly number[]): Undo | null =>
  pids.filter((pid) => sendSignal(pid, 'SIGKILL')).length > 0 ? done : null;

const stop = (host: ChaosHost, pids: readonly number[]): Promise<Undo> | null =>
  pids.length > 0 ? host.stop(pids) : null;

const block = ({ cluster }: Scene, ...traffic: Traffic[]): Promise<Undo> =>
  cluster.lab.switch.block(...traffic);

const rest = ({ others, near, far }: Scene): Traffic['to'] => [...others, near, far];

const bothWays = (
  one: Traffic['from'],
  other: Traffic['to'],
  ports: Pick<Traffic, 'port' | 'except' | 'percent'> = {},
): Traffic[] => [
  { from: one, to: other, ...ports },
  { from: other, to: one, ...ports },
];

const storageOf = ({ cluster }: Scene): ChaosHost => cluster.host(STORAGE);

/** The exporters of the members of the host that the fault is aimed at. */
const exportersOf = (scene: Scene): number[] =>
  (scene.status().groups[0]?.members ?? [])
    .filter(({ host }) => host === scene.host.name)
    .flatMap(({ name }) => storageOf(scene).exporters(name));

/** Starts and ends another fault again and again. */
function repeat(scene: Scene, again: Start): Undo {
  const { kind, pick } = scene.fault;
  const random = new Prng(Math.floor(pick[1] * 2 ** 31), kind);
  const problems: unknown[] = [];
  const life = new Lifecycle((error) => problems.push(error));
  life.run(kind, async (signal) => {
    while (!signal.aborted) {
      const end = await again(scene);
      await sleep(random.int(...BREATH_MS), signal);
      await end?.();
      await sleep(random.int(...BREATH_MS), signal);
    }
  });
  return async () => {
    await life.stop();
    if (problems.length > 0) throw problems[0];
  };
}
