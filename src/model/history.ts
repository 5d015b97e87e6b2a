/** The day of measurements that the control hosts keep. */

/** Fields of MemberMeasures, in the order of a Row. New ones go to the end. */
export const MEASURES = ['writes', 'reads', 'sessions', 'lagMs', 'wal'] as const;
export type Measure = (typeof MEASURES)[number];

export const POINT_MS = 10_000;
export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

/** The mean, the lowest and the highest second; one number if they are equal; null if unknown. */
export type Spread = number[] | number | null;
export type Row = Spread[];

/** The name of the row that describes a whole group. */
export const WHOLE_GROUP = '';

/** What was measured in POINT_MS. */
export interface Point {
  /** The start, in milliseconds since 1970 by the clock of the leading agent. */
  time: number;
  /** By group, and then by member. */
  groups: Record<string, Record<string, Row>>;
}
