/** Fits the derived limits of WAL to the disk that has a member's WAL, and to its slots. Pure. */
import { settingsIn } from '../../engine/config.ts';
import { withWalDisk } from '../../manifest/sizing.ts';
import { formatSize, parseSize } from '../../manifest/units.ts';
import type { DerivedSetting } from '../../model/report.ts';
import type { Orders } from '../orders.ts';
import type { Observation } from './observe.ts';
import type { Finding } from './problems.ts';
import type { GroupSpec } from '../../model/spec.ts';

const SLOT_LIMIT = 'max_slot_wal_keep_size';
/** A lower limit applies once no slot holds more than this share of it, and so none is at risk. */
const SAFE_SHARE = 0.5;
/** A server does not start with a `max_wal_size` below two segments. Adopted ones may have large segments. */
const LEAST_SEGMENTS: Readonly<Record<string, number>> = { max_wal_size: 2, [SLOT_LIMIT]: 4 };

export interface WalFacts {
  /** The size of the disk for WAL; null if the WAL is in the data directory. */
  diskBytes: number | null;
  /** 0 while there is no pg_control. */
  segmentBytes: number;
  /** The text of pgorbit.conf. */
  config: string | null;
  /** Null while the server does not answer, so that its slots are unknown. */
  observation: Pick<Observation, 'walHolder'> | null;
}

export interface Fitted {
  derived: DerivedSetting[];
  problems: Finding[];
}

/** The next checkpoint would invalidate a slot that holds more than the limit, so that one waits. */
export function fitWalLimits(
  sizing: NonNullable<Orders['sizing']>,
  group: Pick<GroupSpec, 'memory' | 'settings'>,
  { diskBytes, segmentBytes, config, observation }: WalFacts,
): Fitted {
  const shares =
    diskBytes === null
      ? sizing.derived
      : withWalDisk(sizing.derived, group, { bytes: diskBytes, servers: sizing.servers });
  const derived = shares.map((one) => {
    const segments = LEAST_SEGMENTS[one.name];
    return segments === undefined || parseSize(one.value)! >= segments * segmentBytes
      ? one
      : { ...one, value: formatSize(segments * segmentBytes), reason: `${segments} WAL segments` };
  });
  const wanted = derived.find(({ name }) => name === SLOT_LIMIT);
  if (wanted === undefined) return { derived, problems: [] };
  const value = settingsIn(config ?? '').get(SLOT_LIMIT) ?? '';
  const bytes = parseSize(wanted.value)!;
  const holder = observation?.walHolder;
  const isSafe = observation !== null && (holder?.bytes ?? 0) <= bytes * SAFE_SHARE;
  if (isSafe || (parseSize(value) ?? 0) <= bytes) return { derived, problems: [] };
  const reason = `until no slot needs more than ${wanted.value}, which is ${wanted.reason}`;
  return {
    derived: derived.map((one) => (one === wanted ? { ...one, value, reason } : one)),
    problems: holder
      ? [
          {
            code: 'wal-limit-too-high',
            level: 'info',
            message: `${SLOT_LIMIT} stays at ${value} for the slot ${holder.slot}, although only ${wanted.value} suit the disk of the WAL, which may fill up`,
            hint: `let the slot's member, archive or consumer catch up, or drop a slot of your own, and the limit is lowered; or choose one with \`pgorbit set ${SLOT_LIMIT}=SIZE\``,
          },
        ]
      : [],
  };
}
