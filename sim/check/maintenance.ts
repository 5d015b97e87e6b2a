/** The rules for a pause, for members that are stopped on request, and for `promote: false`. */
import type { GroupRecord } from '../../src/model/record.ts';
import type { GroupSpec } from '../../src/model/spec.ts';

export class MaintenanceCheck {
  /** The members that have had `promote: false` since before the present operation or promotion. */
  #barred: string[] = [];

  /** @returns how the new record breaks a rule, or null */
  look(before: GroupRecord | null, record: GroupRecord, spec: GroupSpec): string | null {
    const { promotion, operation } = record;
    const barred = Object.keys(spec.members).filter(
      (name) => spec.members[name]!.promote === false,
    );
    const isQuiet = promotion === null && operation === null;
    this.#barred = isQuiet ? barred : this.#barred.filter((name) => barred.includes(name));
    if (before === null || promotion === null) return null;
    const isUnasked = promotion.operation === null && promotion.restart !== true;
    if (before.pausedSince !== undefined && before.promotion === null && isUnasked)
      return `there is a failover to ${promotion.candidate} during a pause`;
    const { candidate, phase, primary } = promotion;
    if (phase !== 'promote') return null;
    if (record.members[candidate]?.stoppedSince !== undefined)
      return `${candidate} is promoted, although it is stopped on request`;
    return this.#barred.includes(candidate) && candidate !== primary
      ? `${candidate} is promoted, although it has promote: false`
      : null;
  }
}
