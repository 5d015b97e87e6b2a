/** What a planned change of the primary would lose although it loses no commit. Pure. */
import type { Operation } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import type { GroupSpec, SwitchoverLoss } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Context } from './context.ts';

/** The names of the unlogged tables and sequences that have contents, and of the logical slots. */
type Losses = Record<SwitchoverLoss, readonly string[]>;

const WORDS: Record<SwitchoverLoss, { harm: string; remedy: string }> = {
  unlogged_tables: {
    harm: 'empty the unlogged tables and sequences',
    remedy: 'empty or drop them, or run ALTER TABLE … SET LOGGED',
  },
  logical_slots: {
    harm: 'strand the logical slots',
    remedy: 'drop the slots, or use slots with `failover` (from PostgreSQL 17 on)',
  },
};

export const mayLose = (spec: GroupSpec, kind: SwitchoverLoss): boolean =>
  spec.switchoverMayLose?.includes(kind) === true;

/** Whether a flag, a stopping host or a full disk lets the switchover go on despite its losses. */
export const acceptsLoss = (operation: Extract<Operation, { kind: 'switchover' }>): boolean =>
  operation.acceptLoss === true || operation.losesSlots === true;

/** The logical slots of the primary that no replica ever gets. */
export const strandedSlots = (
  spec: GroupSpec,
  primary: Pick<MemberReport, 'logicalSlots'> | null,
): string[] =>
  traitsOf(spec).movesImage
    ? []
    : (primary?.logicalSlots ?? []).flatMap(({ name, lasts }) => (lasts ? [] : name));

/** Null if the manifest accepts all of these losses. */
export function refusalOf(
  spec: GroupSpec,
  losses: Partial<Losses>,
  command = 'switchover',
): PgorbitError | null {
  const kinds = (Object.keys(WORDS) as SwitchoverLoss[]).filter(
    (kind) => losses[kind]?.length && !mayLose(spec, kind),
  );
  if (kinds.length === 0) return null;
  const harms = kinds.map((kind) => `${WORDS[kind].harm} ${losses[kind]!.join(', ')}`);
  return new PgorbitError(
    'unsafe',
    `a switchover of group ${spec.name} would ${harms.join(', and ')}`,
    {
      hint: `${kinds.map((kind) => WORDS[kind].remedy).join('; ')}. \`pgorbit ${command} --accept-loss\` accepts the loss once, and the group's key \`switchover_may_lose: [${kinds.join(', ')}]\` for good`,
    },
  );
}

export function warnOfLosses(
  context: Context,
  { id, to }: { id: string; to: string },
  losses: Losses,
): void {
  if (losses.unlogged_tables.length > 0)
    context.tell({
      level: 'warning',
      kind: 'unlogged-tables',
      member: to,
      operation: id,
      message: `the switchover to ${to} empties the unlogged tables and sequences ${losses.unlogged_tables.join(', ')}`,
    });
  if (losses.logical_slots.length > 0)
    context.tell({
      level: 'warning',
      kind: 'logical-slots',
      member: to,
      operation: id,
      message: `consumers of the logical slots ${losses.logical_slots.join(', ')} can't continue on ${to}: only slots with \`failover\` are copied, from PostgreSQL 17 on`,
    });
}
