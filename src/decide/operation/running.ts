/** The one list of the running operations, by which admit() judges every request. */
import type { Adoption } from '../../model/adoption.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { ChangeDocument } from '../../model/change.ts';
import { operationsOf } from '../../model/compat.ts';
import { running, type Envelope } from '../../model/operation.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { HandOver } from '../../model/site.ts';
import { onData, onManifest, onMembers, onSites, onSource } from './stored.ts';

declare const WHOLE: unique symbol;
/** Only this file makes such a list, so that no caller can leave an operation out. */
export type Running = readonly Envelope[] & { readonly [WHOLE]: true };
const whole = (operations: readonly Envelope[]): Running => operations as Running;

/** The id under which the cluster's lock counts as an operation. */
export const LOCK_ID = 'lock';

/** Every place that stores an operation. */
export interface Stores {
  records: readonly GroupRecord[];
  changes: ChangeDocument | undefined;
  handOver: HandOver | null | undefined;
  adoption: Adoption | undefined;
  /** Null if it is free or has expired. */
  lock: { command: string; by: string } | null;
}

const inRecord = (record: GroupRecord): Envelope[] => [...onData(record), ...onMembers(record)];

/** A refusal names the first operation that is in the way, so those of the cluster come first. */
export function runningIn({ records, changes, handOver, adoption, lock }: Stores): Running {
  return whole([
    ...(lock === null
      ? []
      : [
          running({
            id: LOCK_ID,
            kind: 'change',
            subject: `\`pgorbit ${lock.command}\``,
            by: lock.by,
          }),
        ]),
    ...onSource(adoption),
    ...onSites(handOver),
    ...(changes === undefined ? [] : onManifest(changes)),
    ...records.flatMap(inRecord),
  ]);
}

/** The list after one group's record has changed. */
export const withRecord = (before: Running, record: GroupRecord): Running =>
  whole([...before.filter(({ group }) => group !== record.group), ...inRecord(record)]);

/** The list as an agent has published it, without the lock. */
export const runningAt = (status: StatusDocument): Running => whole(operationsOf(status));

export const NOTHING_RUNS: Running = whole([]);
