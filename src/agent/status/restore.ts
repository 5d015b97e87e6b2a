/** The parts of the status that are about a restore in place or a major upgrade. Pure. */
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { purposeOf, type Purpose } from '../../model/upgrade.ts';

const OPERATIONS: Record<Purpose, string> = {
  restore: 'restore in place',
  upgrade: 'major upgrade',
  rehearsal: 'rehearsal of a major upgrade',
  rollback: 'rollback of a major upgrade',
};

export function restoreStatus(
  record: GroupRecord | null,
  reportOf: (member: string) => MemberReport | null,
): Partial<Pick<GroupStatus, 'restore' | 'operation' | 'upgradedFrom'>> {
  const upgradedFrom = record?.upgraded?.former.engine.version;
  const past = upgradedFrom == null ? {} : { upgradedFrom };
  if (record?.restore === undefined) return past;
  const { id, member, step, source, at } = record.restore;
  const purpose = purposeOf(source);
  const report = reportOf(member);
  const own = report?.restore?.id === id ? report.restore : undefined;
  const isUpgrade = purpose === 'upgrade';
  const [doing, detail] = {
    prepare:
      at === undefined
        ? [own?.doing ?? `wait for the agent of ${member}`, own?.detail ?? '']
        : ['run a checkpoint', ''],
    stop: isUpgrade
      ? ['stop the primary, and upgrade its data', report?.pid === null ? (own?.doing ?? '') : '']
      : ['stop the primary, and archive its last WAL', ''],
    switch: [
      `switch to the ${isUpgrade ? 'upgraded' : 'restored'} data of ${member}`,
      report?.error?.message ?? '',
    ],
  }[step] as [string, string];
  const prepared = record.restore.prepared ?? own?.prepared ?? null;
  const { engine } =
    source.kind === 'upgrade' ? source : (source.kind === 'kept' && source.system) || {};
  return {
    ...past,
    restore: { id, member, step, purpose, ...(engine && { engine }), doing, detail, prepared },
    ...(record.operation === null && {
      operation: `${OPERATIONS[purpose]}: ${doing}${detail === '' ? '' : ` (${detail})`}`,
    }),
  };
}

/** Why a restore keeps the group from accepting writes; null if it does not. */
export function restoreReason({
  restore,
  restores,
  primary,
  promotion,
}: GroupRecord): string | null {
  if (restore !== undefined && restore.step !== 'prepare')
    return restore.source.kind === 'upgrade'
      ? 'a major upgrade is in progress'
      : 'a restore is switching to the restored data';
  return restores !== undefined && primary === null && promotion === null
    ? 'a restore was not completed: run `pgorbit restore --in-place` again, or `pgorbit restore --undo`'
    : null;
}

/** Says what to do if the only member that has the data of a major upgrade is lost; else null. */
export function upgradeReason(
  { upgraded, members }: GroupRecord,
  reportOf: (member: string) => MemberReport | null,
): string | null {
  const replicas = Object.values(members).filter(({ role }) => role === 'replica');
  const [only, ...others] = replicas.filter(({ name }) => upgraded?.pending?.[name] === undefined);
  if (upgraded === undefined || only === undefined || others.length > 0) return null;
  return replicas.length > 1 && reportOf(only.name) === null
    ? `only ${only.name} has the upgraded data, and the agent of ${only.host} does not report; if that host is lost, \`pgorbit upgrade --rollback --accept-loss\` returns to the old version`
    : null;
}

export function keptDataOf(
  { replaced }: MemberRecord,
  report: MemberReport | null,
  systemIdentifier: string | null | undefined,
): Pick<MemberStatus, 'keptData'> {
  if (replaced === undefined) return {};
  return {
    keptData: replaced.map(({ number, since, system, ofPrimary = false, discarded = false }) => ({
      number,
      path: report?.keptData?.find((one) => one.number === number)?.path ?? null,
      since,
      ofPrimary,
      discarded,
      ...(system?.engine.version != null &&
        system.systemIdentifier !== systemIdentifier && { major: system.engine.version }),
    })),
  };
}
