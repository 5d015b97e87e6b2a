/** Derives the envelopes of operations from the documents that store them. */
import type { Adoption } from '../../model/adoption.ts';
import type { GroupStatus } from '../../model/api.ts';
import type { Accepted, ChangeDocument } from '../../model/change.ts';
import { ended, running, type Begun, type Envelope, type Outline } from '../../model/operation.ts';
import type { GroupRecord, Operation, OperationResult } from '../../model/record.ts';
import type { HandOver } from '../../model/site.ts';
import { purposeOf } from '../../model/upgrade.ts';

export const BY_A_RULE: Begun = { by: 'pgorbit', since: null };

/** Whether a rule has begun it. */
export const isAutomatic = (operation: Operation): boolean =>
  operation.kind === 'reclone' ? !operation.cut : operation.id.startsWith('prefer-');

export const begunOf = (operation: Operation): Begun | undefined =>
  isAutomatic(operation) ? BY_A_RULE : operation.begun;

export function onMembers({ group, operation, primary, promotion }: GroupRecord): Envelope[] {
  if (operation === null) return [];
  const common = {
    id: operation.id,
    kind: operation.kind,
    group,
    subject: 'to' in operation ? `to ${operation.to}` : (operation.current ?? ''),
    phase: 'step' in operation ? operation.step : null,
    ...begunOf(operation),
  };
  if (operation.kind === 'restart') {
    const { current, left } = operation;
    // Without the operation, a primary that restarts would pass for one that has failed.
    const cancellable = promotion === null && current !== primary && left.length > 0;
    return [running({ ...common, cancellable })];
  }
  if (operation.kind === 'reclone')
    return [running({ ...common, kind: operation.reinit === undefined ? 'reclone' : 'reinit' })];
  // A rule would only begin its switchover again.
  const mayEnd = promotion === null && !isAutomatic(operation);
  return [running({ ...common, cancellable: mayEnd && common.phase === 'checkpoint' })];
}

export function onData({ group, restore }: GroupRecord): Envelope[] {
  if (restore === undefined) return [];
  const { id, member: subject, step: phase, source, begun } = restore;
  const kind = purposeOf(source);
  const cancellable = phase === 'prepare';
  return [running({ id, kind, group, subject, phase, cancellable, ...begun })];
}

export function ofResult(group: string, result: OperationResult): Envelope {
  const { id, ok, message, error, begun } = result;
  const kind = id.startsWith('reinit-') ? 'reinit' : result.kind;
  const { code = 'operation-failed', hint = 'see `pgorbit events` and `pgorbit status`' } =
    error ?? {};
  return ended({ id, kind, group, ...begun }, ok ? null : { code, message, hint }, message);
}

/** How far a running operation of the group is. Every release has these parts of the status. */
export function progressIn(
  { restore, operation, members }: GroupStatus,
  id: string,
): Pick<Envelope, 'step' | 'detail'> {
  if (restore?.id === id) return { step: restore.doing, detail: restore.detail };
  const copies = members.flatMap(({ state, step }) => (state === 'attaching' && step) || []);
  return { step: '', detail: [operation ?? 'it has not begun', ...copies].join(', ') };
}

export const ofRequest = ({ id, command, begun }: Accepted): Outline => ({
  id,
  kind: 'change',
  subject: `\`${command}\``,
  ...begun,
});

/** The newest first. */
export function onManifest({ pending, running: work }: ChangeDocument): Envelope[] {
  const inForce = (work?.requests ?? [])
    .toReversed()
    .map((request) => running({ ...ofRequest(request), phase: work!.phase }));
  if (pending === null) return inForce;
  const { request, phase } = pending;
  return [running({ ...ofRequest(request), phase }), ...inForce];
}

export function onSites(handOver: HandOver | null | undefined): Envelope[] {
  if (!handOver) return [];
  const { epoch, step: phase, begun } = handOver;
  const id = `site-switchover-${epoch}`;
  return [
    running({
      id,
      kind: 'site-switchover',
      phase,
      cancellable: phase !== 'done',
      ...begun,
    }),
  ];
}

export function onSource(adoption: Adoption | undefined): Envelope[] {
  if (adoption === undefined) return [];
  const { origin, phase, begun } = adoption;
  return [
    running({
      id: 'adoption',
      kind: 'adoption',
      subject: origin.where,
      phase,
      ...begun,
    }),
  ];
}
