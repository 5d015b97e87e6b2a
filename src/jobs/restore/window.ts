/** Reads what a repository can restore of one group: its backups, and the times that they reach. */
import { readComplete } from '../../backup/archive/complete.ts';
import { lastTransactionTime, withExactEnd } from '../../backup/archive/end.ts';
import { sampleSegments } from '../../backup/chain.ts';
import { isWhole, readDatanodes, readTimelines } from '../../backup/holdings.ts';
import { ifDamaged } from '../../backup/info.ts';
import { SystemFolder, systemsOf } from '../../backup/repository.ts';
import { type Stretch, stretchesOf } from '../../backup/restore/window.ts';
import type { Store } from '../../backup/store.ts';
import { relativesOf } from '../../backup/succession.ts';
import { chainOf } from '../../backup/verify.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import type { RecoveryWindow, Rehearsal, Restorable, Span } from '../../model/recovery.ts';
import { ifCode } from '../../system/errors.ts';
import { type Lsn, parseLsn } from '../../system/lsn.ts';
import { isAncestor } from '../../wal/history.ts';
import { roomForBackup } from './room.ts';
import { bytesOf, type Listed, listSystems } from '../stored.ts';
import { failureOf, lastTest } from './test-restore.ts';

/** For about this many segments in all, the store is asked when they were archived. */
const SAMPLES = 200;

export async function readWindow(
  store: Store,
  whose: { cluster: string; group: string; systemIdentifier: string; isSharded: boolean },
): Promise<RecoveryWindow> {
  const { cluster, group, isSharded } = whose;
  const readAt = Date.now();
  // All chains then end at the same segment.
  const system = SystemFolder.of(store, cluster, group, whose.systemIdentifier).snapshot();
  // The WAL that it promises is then certainly in the listing.
  const complete = await readComplete(system).catch(
    ifCode(null, 'backup-damaged', 'state-corrupt'),
  );
  const { backups, damaged } = await listSystems([system]);
  const infos = backups.map(({ info }) => info);
  const datanodes = isSharded ? await readDatanodes(system, infos) : [];
  const parts = await listSystems(datanodes.map((one) => one.system));
  const listed = backups.filter(({ info }) => !isSharded || isWhole(info));
  const restorable = listed.map((one) => describe(store, one, isSharded ? parts.backups : null));
  const ends = new Map<string, Lsn | null>();
  const lastTimes = new Map<string, number | null>();
  const timelines = await readTimelines(system, infos).catch(ifDamaged({ histories: [] }));
  const stretches = await stretchesOf({
    infos: isSharded ? [] : infos,
    histories: timelines.histories,
    complete,
    now: readAt,
    isWhole: (info) => backups.some((one) => one.info === info && one.lineage !== null),
    chainOf: async (info, moment) => {
      const chain = await chainOf(system, info, moment);
      // The end of an abandoned timeline may be missing from its last segment.
      return chain.closedAt === undefined ? chain : withExactEnd(system, info, chain, ends);
    },
    lastTransaction: (info, chain) => lastTransactionTime(system, info, chain, lastTimes),
  });
  const spans: Span[] = [];
  for (const { way, ...span } of stretches) {
    const samples = Math.ceil(SAMPLES / stretches.length);
    const wal = way === null ? [] : await walOf(system, { ...span, ...way }, backups, samples);
    spans.push({ ...span, backup: way?.info.label ?? null, wal });
  }
  const namesakes = await systemsOf(await SystemFolder.all(store), { cluster, group });
  const own = new Set([system, ...(await relativesOf(system))].map(({ name }) => name));
  return {
    repository: store.where,
    selector: namesakes.some(({ name }) => !own.has(name)) ? system.name : cluster,
    readAt,
    backups: restorable,
    spans,
    damaged: [...damaged, ...parts.damaged].map(({ message }) => message),
    test: await rehearsalOf([system, ...datanodes.map((one) => one.system)], infos, restorable),
  };
}

/** @param others the backups of the datanodes, for a sharded cluster */
function describe(store: Store, listed: Listed, others: readonly Listed[] | null): Restorable {
  const { info, chain, pinned } = listed;
  const parts = [
    listed,
    ...(others ?? []).filter((one) => one.info.sharded?.point === info.sharded!.point),
  ];
  const sum = (of: (part: Listed) => number): number =>
    parts.reduce((all, one) => all + of(one), 0);
  const isSound =
    parts.every((one) => one.lineage !== null && one.chain !== null) &&
    (others === null || parts.length > info.sharded!.datanodes.length);
  return {
    label: info.label,
    kind: info.kind,
    source: info.source,
    startedAt: Math.min(...parts.map((one) => Date.parse(one.info.startedAt))),
    stoppedAt: Math.max(...parts.map((one) => Date.parse(one.info.stoppedAt))),
    stopLsn: info.stopLsn,
    bytes: sum((one) => one.info.bytes),
    storedBytes: sum((one) => one.info.bundled?.storedBytes ?? one.info.bytes),
    pinned,
    abandoned: chain?.abandoned === true,
    needs: isSound
      ? {
          backups: listed.lineage!.length,
          bytes: sum((one) => bytesOf(one.lineage!)),
          room: sum((one) => roomForBackup(store, one.lineage!)),
        }
      : null,
  };
}

/** Estimates the WAL up to some moments of a span, by the times at which segments were archived. */
async function walOf(
  system: SystemFolder,
  { from, to, info, chain }: Pick<Stretch, 'from' | 'to'> & NonNullable<Stretch['way']>,
  backups: readonly Listed[],
  samples: number,
): Promise<Span['wal']> {
  const start = parseLsn(info.startLsn);
  const next = backups.find(
    ({ info: { stoppedAt, timeline, stopLsn } }) =>
      Date.parse(stoppedAt) > to && isAncestor(chain.history, { timeline, lsn: parseLsn(stopLsn) }),
  );
  const own = backups.find((one) => one.info === info)?.chain;
  const exact = own?.history.timeline === chain.history.timeline ? own.end : chain.closedAt;
  const end = [next && parseLsn(next.info.stopLsn), exact].reduce<Lsn>(
    (least, one) => (one !== undefined && one < least ? one : least),
    chain.end,
  );
  const upTo = (lsn: Lsn): number => Math.max(0, Number((lsn < end ? lsn : end) - start));
  const points = [{ at: Date.parse(info.stoppedAt), bytes: upTo(parseLsn(info.stopLsn)) }];
  for (const { name, start: first } of sampleSegments(chain, end, samples)) {
    const at = Math.round((await system.store.stat(system.key('wal', name)))?.modifiedMs ?? 0);
    // The files of a repository that was copied have later times.
    if (at > Math.max(from, points.at(-1)!.at) && at < to)
      points.push({ at, bytes: upTo(first + BigInt(info.segmentSize)) });
  }
  return [...points, { at: to, bytes: upTo(end) }];
}

/** @param systems the group's folder, followed by those of its datanodes */
async function rehearsalOf(
  systems: readonly SystemFolder[],
  infos: readonly BackupInfo[],
  backups: readonly Restorable[],
): Promise<Rehearsal | null> {
  const [record, ...others] = await Promise.all(systems.map(lastTest));
  if (record == null) return null;
  // The parts of a sharded cluster are restored one after the other.
  const all = [record, ...others.filter((one) => one !== null)].map(({ seconds }) => seconds);
  const info = infos.find(({ label }) => label === record.backup);
  return {
    backup: record.backup,
    startedAt: Date.parse(record.startedAt),
    failure: failureOf(record),
    copyMs: all.reduce((sum, { verify, copy }) => sum + Math.round(1000 * (verify + copy)), 0),
    replayMs: all.reduce((sum, { replay }) => sum + Math.round(1000 * replay), 0),
    bytes: backups.find(({ label }) => label === record.backup)?.needs?.bytes ?? null,
    walBytes:
      info === undefined || record.point === null
        ? null
        : Number(parseLsn(record.point.lsn) - parseLsn(info.startLsn)),
  };
}
