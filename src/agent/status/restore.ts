/** The parts of the status that are about a restore in place or a major upgrade. Pure. */
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { isDelta } from '../../model/restore.ts';
import { purposeOf, type Purpose } from '../../model/upgrade.ts';

const OPERATIONS: Record<Purpose, string> = {
  restore: 'restore in place',
  upgrade: 'major upgrade',
  rehearsal: 'rehearsal of a major upgrade',
  rollback: 'rollback of a major upgrade',
};

/** A delta restore that has failed this often in a row probably needs a person. */
const STUCK_FAILURES = 3;

/** What a delta restore does in the step `switch`. The error stays while it is tried again. */
function overwriting(own: MemberReport['restore'], report: MemberReport | null): [string, string] {
  if (own === undefined || own.final) return ['stop all members', ''];
  const failure = report?.error ? `an attempt has failed: ${report.error.message}` : '';
  return [own.doing, [own.detail, failure].filter((part) => part !== '').join('; ')];
}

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
    switch: isDelta(source)
      ? overwriting(own, report)
      : [
          `switch to the ${isUpgrade ? 'upgraded' : 'restored'} data of ${member}`,
          report?.error?.message ?? '',
        ],
  }[step] as [string, string];
  const isStuck = isDelta(source) && step === 'switch' && (report?.failures ?? 0) >= STUCK_FAILURES;
  const error = isStuck ? report?.error : null;
  const prepared = record.restore.prepared ?? own?.prepared ?? null;
  const { engine } =
    source.kind === 'upgrade' ? source : (source.kind === 'kept' && source.system) || {};
  return {
    ...past,
    restore: {
      id,
      member,
      step,
      purpose,
      ...(engine && { engine }),
      doing,
      detail,
      prepared,
      ...(error && { error }),
    },
    ...(record.operation === null && {
      operation: `${OPERATIONS[purpose]}: ${doing}${detail === '' ? '' : ` (${detail})`}`,
    }),
  };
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
