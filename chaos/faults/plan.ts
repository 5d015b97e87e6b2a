/** Chooses the faults of a round at random, depending only on its seed. */
import type { Prng } from '../../sim/kernel/prng.ts';
import { commitsByQuorum, type Topology } from '../topologies.ts';

export type Aim = 'primary' | 'replica' | 'logger' | 'bystander' | 'leader' | 'storage' | 'any';

export type FaultKind =
  | 'kill-postgres'
  | 'kill-family'
  | 'kill-logger'
  | 'kill-agent'
  | 'kill-host'
  | 'freeze-host'
  | 'freeze-agent'
  | 'freeze-member'
  | 'isolate'
  | 'isolate-out'
  | 'isolate-in'
  | 'isolate-with-client'
  | 'cut-pair'
  | 'cut-pair-one-way'
  | 'unplug'
  | 'storm'
  | 'flap'
  | 'stutter'
  | 'fill-disk'
  | 'power-cut'
  | 'power-cut-two'
  | 'power-cut-all'
  | 'revert-disk'
  | 'revert-all-off'
  | 'wipe'
  | 'revert-wal'
  | 'revert-data'
  | 'wipe-wal'
  | 'wipe-data'
  | 'block-port'
  | 'freeze-disk'
  | 'stop-postmaster'
  | 'cut-storage'
  | 'cut-agents'
  | 'isolate-but-nbd'
  | 'power-cut-storage'
  | 'fill-volume'
  | 'kill-exporter'
  | 'stop-exporter'
  | 'kill-nbd-client'
  | 'lose-osd'
  | 'cut-ceph'
  | 'cut-ceph-for-all'
  | 'stop-ceph-client'
  | 'new-key'
  | 'remove-snapshots'
  | 'late-client'
  | 'lose-successor'
  | 'freeze-primary'
  | 'kill-supervisor'
  | 'kill-supervisors-in-switchover'
  | 'kill-supervisors-in-failover'
  | 'slow-network'
  | 'lossy-link'
  | 'short-blackout'
  | 'short-cut-pair'
  | 'short-pause-agent'
  | 'short-pause-host'
  | 'slow-replay'
  | 'slow-replay-cut'
  | 'pause-replay'
  | 'pause-replay-cut'
  | 'fill-primary'
  | 'fill-followers'
  | 'fill-all'
  | 'fill-server'
  | 'lose-agent'
  | 'hang-agent'
  | 'absent-agent'
  | 'broken-link'
  | 'read-only-disk'
  | 'second-failure'
  | 'switchover'
  | 'add-and-remove';

/** Times are in ms from the start of the first fault. */
export interface Fault {
  kind: FaultKind;
  at: number;
  lasts: number;
  aim: Aim;
  /**
   * Random numbers from 0 (inclusive) to 1 (exclusive), which choose among several possible
   * targets.
   */
  pick: [number, number];
}

interface Kind {
  weight: number;
  aims: readonly (readonly [number, Aim])[];
  /** The range of durations in ms. Missing for faults without a duration. */
  lasts?: readonly [number, number];
  needs?: (topology: Topology) => boolean;
  /**
   * Whether a disk loses flushed data. pgorbit promises to survive this for one machine, if the
   * others are there when it returns. A round therefore has at most one such fault, which ends last.
   */
  losesDisk?: true;
  /** Whether such faults, one after the other, must restart nothing and begin no term. */
  isHiccup?: true;
  /** Whether the fault shows its effect only if it lasts. */
  isLasting?: true;
  /** As a lasting fault, it takes at least this long, even if the round is meant to be shorter. */
  least?: number;
}

const HOSTS: Kind['aims'] = [
  [5, 'primary'],
  [2, 'leader'],
  [2, 'replica'],
  [1, 'logger'],
  [2, 'any'],
];
const PRIMARY_MOSTLY: Kind['aims'] = [
  [3, 'primary'],
  [1, 'replica'],
];
const machines = (topology: Topology): boolean => topology.storage !== 'shared';
/** Whether the commits of a disk that is lost are also elsewhere. */
const hasSpareDisk = (topology: Topology): boolean =>
  topology.storage === 'local' ? commitsByQuorum(topology) : machines(topology);
const network = (topology: Topology): boolean => topology.storage === 'network';
const ceph = (topology: Topology): boolean => topology.storage === 'ceph';
const hasImages = (topology: Topology): boolean => network(topology) || ceph(topology);
const pgbouncer = (topology: Topology): boolean => topology.pgbouncer === true;

/** A member loses the disk of its WAL, or that of its data. */
const ONE_OF_TWO: Kind = {
  weight: 40,
  aims: PRIMARY_MOSTLY,
  needs: ({ wal }) => wal === true,
  losesDisk: true,
};

const HICCUP: Kind = { weight: 2, aims: HOSTS, lasts: [1_000, 3_000], isHiccup: true };
/** The time from the beginning of a hiccup to that of the next one, in a round of hiccups. */
const HICCUP_EVERY_MS = 8_000;

const lasting = (aim: Aim): Kind => ({
  weight: 1,
  aims: [[1, aim]],
  lasts: [12_000, 60_000],
  isLasting: true,
});

const KINDS: Record<FaultKind, Kind> = {
  'kill-postgres': { weight: 5, aims: PRIMARY_MOSTLY },
  'kill-family': { weight: 2, aims: PRIMARY_MOSTLY },
  'kill-logger': {
    weight: 2,
    aims: [[1, 'logger']],
    needs: ({ roles }) => roles.includes('logger'),
  },
  'kill-agent': { weight: 3, aims: HOSTS, lasts: [200, 10_000] },
  'kill-host': { weight: 4, aims: HOSTS, lasts: [500, 15_000] },
  'freeze-host': { weight: 5, aims: HOSTS, lasts: [1_000, 20_000] },
  'freeze-agent': { weight: 2, aims: HOSTS, lasts: [1_000, 12_000] },
  'freeze-member': {
    weight: 2,
    aims: [
      [2, 'primary'],
      [2, 'replica'],
      [1, 'logger'],
    ],
    lasts: [500, 10_000],
  },
  isolate: { weight: 4, aims: HOSTS, lasts: [1_000, 20_000] },
  'isolate-out': { weight: 2, aims: HOSTS, lasts: [1_000, 15_000] },
  'isolate-in': { weight: 2, aims: HOSTS, lasts: [1_000, 15_000] },
  'isolate-with-client': { weight: 3, aims: [[1, 'primary']], lasts: [1_000, 20_000] },
  'cut-pair': { weight: 2, aims: HOSTS, lasts: [1_000, 20_000] },
  'cut-pair-one-way': { weight: 2, aims: HOSTS, lasts: [1_000, 20_000] },
  unplug: { weight: 2, aims: HOSTS, lasts: [500, 15_000] },
  // The primary is killed repeatedly, whichever member has this role.
  storm: { weight: 2, aims: [[1, 'primary']], lasts: [2_000, 15_000] },
  // The host is repeatedly disconnected and connected, or frozen and continued, at intervals from
  // 0.15 to 2 seconds.
  flap: { weight: 2, aims: HOSTS, lasts: [2_000, 15_000] },
  stutter: { weight: 2, aims: HOSTS, lasts: [2_000, 12_000] },
  // A shared volume is not on the disk of a single host.
  'fill-disk': { weight: 2, aims: HOSTS, lasts: [1_000, 12_000], needs: machines },
  'power-cut': { weight: 7, aims: HOSTS, lasts: [500, 15_000], needs: machines },
  'power-cut-two': { weight: 4, aims: HOSTS, lasts: [500, 10_000], needs: machines },
  'power-cut-all': { weight: 4, aims: [[1, 'any']], lasts: [200, 3_000], needs: machines },
  'revert-disk': { weight: 7, aims: HOSTS, needs: hasSpareDisk, losesDisk: true },
  // The disk is reverted while all machines are off, so that there is no failover before it returns.
  'revert-all-off': { weight: 6, aims: PRIMARY_MOSTLY, needs: hasSpareDisk, losesDisk: true },
  wipe: { weight: 6, aims: HOSTS, needs: hasSpareDisk, losesDisk: true },
  'revert-wal': ONE_OF_TWO,
  'revert-data': ONE_OF_TWO,
  'wipe-wal': ONE_OF_TWO,
  'wipe-data': ONE_OF_TWO,
  'block-port': { weight: 6, aims: PRIMARY_MOSTLY, lasts: [4_000, 20_000] },
  'freeze-disk': { weight: 6, aims: HOSTS, lasts: [4_000, 20_000], needs: machines },
  'stop-postmaster': { weight: 6, aims: PRIMARY_MOSTLY, lasts: [4_000, 20_000] },
  'cut-storage': { weight: 7, aims: PRIMARY_MOSTLY, lasts: [1_000, 20_000], needs: network },
  // Only the agents' port is blocked. The server keeps its image, its replicas and its clients.
  'cut-agents': { weight: 5, aims: PRIMARY_MOSTLY, lasts: [4_000, 20_000], needs: hasImages },
  // The server keeps its image and its clients, so that only the fence stops its commits.
  'isolate-but-nbd': { weight: 7, aims: PRIMARY_MOSTLY, lasts: [4_000, 20_000], needs: network },
  'power-cut-storage': { weight: 7, aims: [[1, 'storage']], lasts: [500, 15_000], needs: network },
  'fill-volume': { weight: 5, aims: [[1, 'storage']], lasts: [2_000, 15_000], needs: network },
  'kill-exporter': { weight: 5, aims: PRIMARY_MOSTLY, needs: network },
  'stop-exporter': { weight: 5, aims: PRIMARY_MOSTLY, lasts: [1_000, 15_000], needs: network },
  'kill-nbd-client': { weight: 5, aims: PRIMARY_MOSTLY, needs: hasImages },
  'lose-osd': { weight: 5, aims: [[1, 'any']], lasts: [2_000, 15_000], needs: ceph },
  'cut-ceph': { weight: 6, aims: PRIMARY_MOSTLY, lasts: [4_000, 30_000], needs: ceph },
  'cut-ceph-for-all': { weight: 3, aims: [[1, 'any']], lasts: [4_000, 30_000], needs: ceph },
  'stop-ceph-client': { weight: 3, aims: [[1, 'primary']], lasts: [4_000, 30_000], needs: ceph },
  'new-key': { weight: 6, aims: [[1, 'any']], needs: ceph },
  'remove-snapshots': { weight: 6, aims: [[1, 'any']], needs: ceph },
  // These two begin with a power cut of the primary's machine.
  'late-client': { weight: 5, aims: [[1, 'primary']], needs: ceph },
  'lose-successor': { weight: 5, aims: [[1, 'primary']], lasts: [4_000, 15_000], needs: ceph },
  // These two last until there is another primary.
  'freeze-primary': { weight: 3, aims: [[1, 'primary']], needs: pgbouncer },
  'kill-supervisors-in-failover': { weight: 4, aims: [[1, 'primary']], needs: pgbouncer },
  'kill-supervisors-in-switchover': { weight: 3, aims: [[1, 'any']], needs: pgbouncer },
  'kill-supervisor': { weight: 2, aims: HOSTS, lasts: [2_000, 12_000], needs: pgbouncer },
  'slow-network': { weight: 7, aims: HOSTS, lasts: [4_000, 20_000] },
  'lossy-link': { weight: 6, aims: HOSTS, lasts: [4_000, 20_000] },
  'short-blackout': HICCUP,
  'short-cut-pair': HICCUP,
  'short-pause-agent': HICCUP,
  'short-pause-host': HICCUP,
  // These four hit all replicas. With `-cut`, their replication connections are also ended once.
  'slow-replay': lasting('replica'),
  'slow-replay-cut': lasting('replica'),
  'pause-replay': lasting('replica'),
  'pause-replay-cut': lasting('replica'),
  'fill-primary': { ...lasting('primary'), needs: machines },
  // The disks of all hosts but the primary's.
  'fill-followers': { ...lasting('primary'), needs: machines },
  'fill-all': { ...lasting('any'), needs: machines },
  'fill-server': lasting('primary'),
  // Like kill-agent and freeze-agent, but for longer than the lease.
  'lose-agent': lasting('primary'),
  'hang-agent': lasting('primary'),
  // These three last long enough for a write check to break its promise.
  // The agent of a host that a switchover does not need stays dead across one.
  'absent-agent': { ...lasting('bystander'), least: 45_000 },
  // The link between the primary's host and the leading agent's, or another one if they are the same.
  'broken-link': { ...lasting('primary'), least: 35_000 },
  // The machine is rebooted at the end.
  'read-only-disk': { ...lasting('primary'), least: 35_000, needs: machines },
  // The primary's machine loses its power, and then that of its successor. The first one returns.
  'second-failure': {
    weight: 0,
    aims: [[1, 'primary']],
    needs: commitsByQuorum,
  },
  switchover: { weight: 3, aims: [[1, 'any']] },
  'add-and-remove': { weight: 2, aims: [[1, 'any']], lasts: [1_000, 15_000] },
};

export interface Plan {
  /** The time within which all faults start and end, in milliseconds. */
  length: number;
  faults: Fault[];
}

export const FAULT_KINDS = Object.keys(KINDS) as FaultKind[];

export const losesDisk = (kind: FaultKind): boolean => KINDS[kind].losesDisk === true;

/** Whether the fault neither kills a server nor divides the hosts for long. */
export const isGentle = (kind: FaultKind): boolean =>
  (KINDS[kind].isLasting === true && kind !== 'read-only-disk') ||
  KINDS[kind].isHiccup === true ||
  kind === 'switchover';

/** Whether the plan has only hiccups, which do not overlap. */
export const isCalm = ({ faults }: Plan): boolean =>
  faults.every(
    ({ kind, at }, i) =>
      KINDS[kind].isHiccup === true && (i === 0 || at - faults[i - 1]!.at >= HICCUP_EVERY_MS),
  );

export const isPossible = (kind: FaultKind, topology: Topology): boolean =>
  KINDS[kind].needs?.(topology) ?? true;

/** The storage host keeps its disk, because the volume is the only copy of the data. */
function aimsOf(kind: FaultKind, topology: Topology): Kind['aims'] {
  const { aims } = KINDS[kind];
  if (aims !== HOSTS || !network(topology)) return aims;
  const others = aims.filter(([, aim]) => aim !== 'logger');
  return losesDisk(kind) ? others : [...others, [4, 'storage']];
}

/** @param longest the upper limit of the plan's length in milliseconds; the lower one is half of it */
export function drawPlan(random: Prng, topology: Topology, longest: number): Plan {
  const length = random.int(Math.floor(longest / 2), longest);
  // With PgBouncer or Ceph, two thirds of the rounds begin with one of its own faults.
  const own = [pgbouncer, ceph].find((has) => has(topology));
  const isOwn = own !== undefined && random.chance(2 / 3);
  const theme = isOwn ? 0.5 : random.unit();
  if (theme < 0.1 && isPossible('second-failure', topology))
    return planOf(random, ['second-failure'], length);
  if (theme > 0.8) return drawHiccups(random, topology, longest);
  if (theme > 0.6) return drawLasting(random, topology, longest);
  const count = random.weighted([
    [3, 1],
    [5, 2],
    [4, 3],
    [2, 4],
  ] as const);
  let kinds = FAULT_KINDS.filter((kind) => isPossible(kind, topology));
  const faults = Array.from({ length: count }, (_, i): Fault => {
    const fitting = kinds.filter((one) => !isOwn || i > 0 || KINDS[one].needs === own);
    const kind = random.weighted(fitting.map((one) => [KINDS[one].weight, one] as const));
    if (losesDisk(kind)) kinds = kinds.filter((one) => !losesDisk(one));
    // The first fault starts at once. The others start during it or shortly afterwards.
    const at = i === 0 ? 0 : random.int(0, Math.floor(length * 0.7));
    const [from, to] = KINDS[kind].lasts ?? [0, 0];
    return {
      kind,
      at,
      lasts: losesDisk(kind) ? length - at : Math.min(random.int(from, to), length - at),
      aim: random.weighted(aimsOf(kind, topology)),
      pick: [random.unit(), random.unit()],
    };
  });
  return { length, faults: faults.sort((a, b) => a.at - b.at) };
}

/** One fault for the whole round, and in half of the rounds a second one that begins a little later. */
function drawLasting(random: Prng, topology: Topology, length: number): Plan {
  let kinds = FAULT_KINDS.filter((kind) => KINDS[kind].isLasting && isPossible(kind, topology));
  const starts = random.chance(0.5) ? [0] : [0, Math.floor(length / 4)];
  const faults = starts.map((at): Fault => {
    const kind = random.pick(kinds);
    kinds = kinds.filter((one) => one !== kind);
    const aim = random.weighted(KINDS[kind].aims);
    const lasts = Math.max(length - at, KINDS[kind].least ?? 0);
    return { kind, at, lasts, aim, pick: [random.unit(), random.unit()] };
  });
  return { length: Math.max(...faults.map(({ at, lasts }) => at + lasts)), faults };
}

function drawHiccups(random: Prng, topology: Topology, length: number): Plan {
  const faults: Fault[] = [];
  const [, lasts] = HICCUP.lasts!;
  for (let at = 0; at === 0 || at + lasts <= length; at += HICCUP_EVERY_MS) {
    const kind = random.pick(FAULT_KINDS.filter((one) => KINDS[one].isHiccup));
    const aim = random.weighted(aimsOf(kind, topology));
    faults.push({ kind, at, lasts, aim, pick: [random.unit(), random.unit()] });
  }
  return { length, faults };
}

/** The given faults one after the other, each at its most likely target, in equal shares of time. */
export function planOf(random: Prng, kinds: readonly FaultKind[], longest: number): Plan {
  const length = Math.max(longest, ...kinds.map((kind) => kinds.length * (KINDS[kind].least ?? 0)));
  const share = Math.floor(length / kinds.length);
  const faults = kinds.map((kind, i): Fault => {
    const { aims, lasts } = KINDS[kind];
    const at = i * share;
    return {
      kind,
      at,
      lasts: losesDisk(kind) ? length - at : Math.min(share, lasts?.[1] ?? 0),
      aim: aims[0]?.[1] ?? 'any',
      pick: [random.unit(), random.unit()],
    };
  });
  return { length, faults };
}

export function describeFault({ kind, aim, at, lasts }: Fault): string {
  return `${kind} of ${aim} at ${(at / 1000).toFixed(1)} s${lasts === 0 ? '' : ` for ${(lasts / 1000).toFixed(1)} s`}`;
}
