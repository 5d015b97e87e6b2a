/** Faults of servers that keep running: replay that falls behind, and connections that are used up. */
import type { Client } from 'pg';
import { Lifecycle, sleep } from '../../src/system/lifecycle.ts';
import { connectTo, drop } from '../../test/support/connect.ts';
import type { Place } from '../clients/protocol.ts';
import type { ChaosHost } from '../host.ts';
import type { Undo } from '../machines/network.ts';
import type { FaultContext } from './context.ts';

const TIMEOUTS = { connectMs: 3_000, queryMs: 3_000 };
/** Slow replay alternates between these two times. */
const STOPPED_MS = 400;
const RUNNING_MS = 1;
/** About 20 MB of WAL, which is more than slow replay gets through in a round. */
const BULK = `set synchronous_commit = local; drop table if exists chaos_bulk;
  create table chaos_bulk as select generate_series(1, 300000)`;
const LOGINS_AT_ONCE = 8;
const REFILL_MS = 100;

/** Whether the statement has succeeded. Another fault may have taken the server away. */
async function attempt(place: Place | undefined, sql: string): Promise<boolean> {
  const client = place && (await connectTo(place, TIMEOUTS).catch(() => undefined));
  if (client === undefined) return false;
  try {
    await client.query(sql);
    return true;
  } catch {
    return false;
  } finally {
    drop(client);
  }
}

const primaryOf = ({ places, status }: FaultContext): Place | undefined =>
  places.find(({ name }) => name === status().groups[0]?.primary);

const replicasOf = (context: FaultContext): Place[] =>
  context.places.filter((place) => place !== primaryOf(context));

const hostOf = ({ cluster }: FaultContext, { name }: Place): ChaosHost =>
  cluster.host(cluster.topology.members[name]?.host ?? '');

export const writeBulk = (context: FaultContext): Promise<boolean> =>
  attempt(primaryOf(context), BULK);

/** Lets all replicas replay only in short turns, as on a disk that has to read each page. */
export async function slowReplay(context: FaultContext): Promise<Undo | null> {
  const slowed = replicasOf(context)
    .map((place) => hostOf(context, place))
    .flatMap((host) => host.startupProcesses().map((id) => ({ host, id })));
  if (slowed.length === 0) return null;
  const life = new Lifecycle((error, what) => context.note(`${what}: ${String(error)}`));
  for (const { host, id } of slowed)
    life.every(RUNNING_MS, 'slowing replay', () => host.holdUp(id, sleep(STOPPED_MS, life.signal)));
  await writeBulk(context);
  return () => life.stop();
}

/** Pauses replay on all replicas, as a person would. resumeReplay() ends it. */
export async function pauseReplay(context: FaultContext): Promise<Undo | null> {
  const paused = await Promise.all(
    replicasOf(context).map((place) => attempt(place, 'select pg_wal_replay_pause()')),
  );
  return paused.includes(true) ? () => resumeReplay(context) : null;
}

export async function resumeReplay({ places }: FaultContext): Promise<void> {
  const sql = 'select pg_wal_replay_resume() where pg_is_in_recovery()';
  await Promise.all(places.map((place) => attempt(place, sql)));
}

/**
 * Ends the replicas' replication connections once, after `begun` has held their replay up.
 * PostgreSQL connects again only when it has replayed all the WAL that it has.
 */
export async function thenDisconnect(
  context: FaultContext,
  begun: Promise<Undo | null>,
): Promise<Undo | null> {
  const undo = await begun;
  if (undo === null) return null;
  await sleep(STOPPED_MS);
  for (const place of replicasOf(context))
    if (hostOf(context, place).endWalReceivers()) context.note(`${place.name} is disconnected`);
  return undo;
}

/** Takes all connections of the host's server, also the reserved ones and those that become free. */
export async function fillServer(context: FaultContext, host: ChaosHost): Promise<Undo | null> {
  const place = context.places.find((one) => hostOf(context, one) === host);
  if (place === undefined) return null;
  const held: Client[] = [];
  const life = new Lifecycle((error, what) => context.note(`${what}: ${String(error)}`));
  /** Returns whether the server is full. */
  const fill = async (): Promise<boolean> => {
    try {
      for (;;) held.push(await connectTo(place, TIMEOUTS));
    } catch (error) {
      return (error as { code?: string }).code === '53300';
    }
  };
  const undo = async (): Promise<void> => {
    await life.stop();
    held.forEach(drop);
  };
  await Promise.all(Array.from({ length: LOGINS_AT_ONCE }, fill));
  if (!(await fill())) return undo().then(() => null);
  context.note(`${place.name} is full after ${held.length} more connections`);
  life.every(REFILL_MS, 'keeping the server full', async () => void (await fill()));
  return undo;
}
