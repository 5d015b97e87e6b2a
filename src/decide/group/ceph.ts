/** The rules of a group on Ceph, whose one image moves with the primary. */
import { SNAPSHOT_HOLD_MS } from '../../model/ceph.ts';
import type { GroupRecord, MemberRecord, WalPosition } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { traitsOf } from '../../model/storage.ts';
import { comparePositions, positionOf, type Context } from './context.ts';

const FAULTS_OF_IMAGE: ReadonlySet<string> = new Set([
  'wal-invalid',
  'fence-failed',
  'not-ours',
  'volume-full',
]);

/** The only member that may attach the image for writing in the present term. */
export const holderOf = (record: GroupRecord): string | undefined =>
  record.systemIdentifier === null
    ? Object.keys(record.members)[0]
    : (record.primary ?? record.promotion?.candidate ?? record.restore?.member);

/** Whether the member has the image of a standby site, and could not get new data now. */
export const lacksSource = ({ spec, record, input }: Context, name: string): boolean =>
  traitsOf(spec).movesImage &&
  record.standbySite === true &&
  name === record.primary &&
  input.site?.upstream?.writable !== true;

/** Records the holder's new client. It replaces those that the holder has seen fenced. */
export function recordWriter(context: Context): boolean {
  const { record } = context;
  const { writers = [] } = record;
  const request = context.report(holderOf(record) ?? '')?.writer;
  if (request?.term !== record.term) return false;
  const { term, address, fenced } = request;
  if (writers.some((one) => one.address === address)) return false;
  const unfenced = writers.filter((one) => !fenced.includes(one.address));
  // Reports can be late. A client that has not fenced the recorded ones must never write.
  if (unfenced.length > 0) return false;
  context.change({ writers: [{ term, address }] });
  return true;
}

/** Records each member's snapshot, which the primary then does not remove. */
export function holdSnapshots(context: Context): boolean {
  if (!traitsOf(context.spec).movesImage) return false;
  let changed = false;
  for (const { snapshot: held, ...member } of Object.values(context.record.members)) {
    const report = context.known(member.name);
    const isAway = report === null || (report.pid === null && report.state !== 'attaching');
    // Without a primary nothing is written, and a failed candidate's overlay may be needed.
    const awayMs = context.heldFor(
      `away:${member.name}`,
      isAway && context.record.primary !== null,
    );
    const isGone = report !== null && report.overlay === undefined;
    const wanted = isAway ? held : report.overlay?.snapshot;
    const snapshot = isGone || awayMs > SNAPSHOT_HOLD_MS ? undefined : wanted;
    if (snapshot === held) continue;
    const next: MemberRecord = { ...member, ...(snapshot !== undefined && { snapshot }) };
    context.change({ members: { ...context.record.members, [member.name]: next } });
    changed = true;
  }
  return changed;
}

/** The most of the primary's WAL that a replica or an archive is known to have. */
export function furthestPosition({ record, input }: Context): WalPosition | null {
  const timeline = record.timelines.at(-1)?.timeline ?? 1;
  const followers = Object.values(record.members).flatMap(({ name, joined, incarnation }) => {
    const report = input.seen[name]?.report;
    const follows = joined && report?.incarnation === incarnation && report.inRecovery === true;
    return follows ? positionOf(report) : [];
  });
  const archives = (input.archives ?? []).flatMap((one) =>
    one?.timeline == null || one.lsn === null ? [] : { timeline: one.timeline, lsn: one.lsn },
  );
  const known = [...followers, ...archives].filter((one) => one.timeline === timeline);
  return known.sort(comparePositions).at(-1) ?? null;
}

/** Whether the candidate has found a fault that every other one would find in the same image. */
export const isFaultOfImage = ({ spec }: Context, report: MemberReport | null): boolean =>
  traitsOf(spec).movesImage && FAULTS_OF_IMAGE.has(report?.error?.code ?? '');

/** The data that were kept, replaced or prepared in the image are now the new primary's. */
export function passOnKeptData(context: Context, primary: string): void {
  const kept = Object.values(context.record.members).find((one) => one.kept)?.kept;
  if (kept !== undefined && context.member(primary).kept === undefined)
    context.changeMember(primary, { kept: { ...kept, incarnation: 0 } });
  for (const { replaced = [], ...member } of Object.values(context.record.members)) {
    if (member.name === primary || !member.hasPrepared) continue;
    const own = context.member(primary).replaced ?? [];
    const all = [...own, ...replaced.map((data) => ({ ...data, incarnation: 0 }))];
    context.change({ members: { ...context.record.members, [member.name]: member } });
    context.changeMember(primary, {
      hasPrepared: true,
      ...(all.length > 0 && { replaced: all.sort((a, b) => a.number - b.number) }),
    });
  }
}
