/**
 * The leases of this host's members on local storage (docs/decisions/012-lease.md). While a lease
 * lasts, no member is promoted in a later term than the one that its grant names.
 */
import { grantOf } from '../../decide/group/lease.ts';
import { isFromRecordedHost } from '../../decide/group/report-filter.ts';
import type { LeaseGrant, MemberReport } from '../../model/report.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import type { MemberLease } from '../../members/orders.ts';
import type { Clock } from '../../system/clock.ts';
import type { ClusterView } from '../documents.ts';
import type { Sent } from '../status/reporter.ts';

type View = Pick<ClusterView, 'cluster' | 'groups'>;

/** A datanode that is being removed keeps its lease until its members are told to stop. */
function leasedGroup({ cluster }: View, group: string): GroupSpec | undefined {
  const spec = cluster?.document.spec.groups[group] ?? cluster?.document.leaving?.[group];
  return spec !== undefined && traitsOf(spec).needsLease ? spec : undefined;
}

/** Whether no other agent exists that could promote a member, in this cluster or on another site. */
export const hasOneHost = ({ cluster, site }: Pick<ClusterView, 'cluster' | 'site'>): boolean =>
  site === null && Object.keys(cluster?.document.spec.hosts ?? {}).length === 1;

/** The grants for a report that the leading agent has accepted. `view` is at least as new as that. */
export const grantsFor = (view: View, reports: readonly MemberReport[]): LeaseGrant[] =>
  reports.flatMap((report) => {
    const spec = leasedGroup(view, report.group);
    const record = view.groups.get(report.group)?.record;
    return spec && record && isFromRecordedHost(record, report)
      ? grantOf(spec, record, report.member)
      : [];
  });

export interface LeaseOptions {
  host: string;
  view: View;
  clock: Clock;
  /** Resolves with true once `view` has all that was committed before the call. */
  catchUp: () => Promise<boolean>;
  /**
   * True while a primary that needs no watchdog may run on before this agent has its first lease.
   * The documents that say so must not be outdated.
   */
  excused?: () => boolean;
}

interface Held {
  grant: LeaseGrant;
  until: number;
}

export class Leases {
  readonly #options: LeaseOptions;
  /** By group and member: the last grant of each recent term, the newest one first. */
  readonly #held = new Map<string, Held[]>();
  #catchingUp = false;

  constructor(options: LeaseOptions) {
    this.#options = options;
  }

  /** True while a member of this host needs the lease. The agent then reports more often. */
  get areNeeded(): boolean {
    const { view, host } = this.#options;
    return [...view.groups.values()].some(({ record }) => {
      const holder = record.members[record.primary ?? record.promotion?.candidate ?? ''];
      return holder?.host === host && leasedGroup(view, record.group) !== undefined;
    });
  }

  /**
   * Takes the answer to a report. If it has no grants, they follow from the record that is read
   * from the leading agent afterwards.
   */
  async answered(
    { at, reports }: Pick<Sent, 'at' | 'reports'>,
    grants: readonly LeaseGrant[] | undefined,
  ): Promise<void> {
    const { view, catchUp } = this.#options;
    if (grants !== undefined) return this.#take(at, grants);
    if (this.#catchingUp || grantsFor(view, reports).length === 0) return;
    this.#catchingUp = true;
    const isCurrent = await catchUp();
    this.#catchingUp = false;
    if (isCurrent) this.#take(at, grantsFor(view, reports));
  }

  #take(sentAt: number, grants: readonly LeaseGrant[]): void {
    const now = this.#options.clock.now();
    for (const grant of grants) {
      const key = `${grant.group}/${grant.member}`;
      const earlier = (this.#held.get(key) ?? []).filter(
        (held) => held.until > now && held.grant.term < grant.term,
      );
      this.#held.set(key, [{ grant, until: sentAt + grant.ms }, ...earlier]);
    }
  }

  of(group: string, member: string): MemberLease {
    const { clock, excused } = this.#options;
    const key = `${group}/${member}`;
    return {
      leftIn: (term) => {
        const held = this.#held.get(key)?.find(({ grant }) => grant.term <= term);
        return (held?.until ?? -Infinity) - clock.now();
      },
      grant: () => {
        const [newest] = this.#held.get(key) ?? [];
        return newest !== undefined && newest.until > clock.now() ? newest.grant : null;
      },
      isAwaited: () => !this.#held.has(key) && excused?.() === true,
    };
  }
}
