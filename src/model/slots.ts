/** The replication slots of the users, as opposed to those that pgorbit makes for itself. */
import {
  boolean,
  described,
  fieldsOf,
  number,
  numberOrNull,
  nullable,
  object,
  text,
  textOrNull,
  texts,
  word,
  type TypeOf,
} from './schema.ts';

/** A slot as its member reports it. */
export const userSlot = object({
  name: text,
  type: described(word<'logical' | 'physical'>(), 'logical or physical'),
  database: textOrNull,
  active: described(boolean, 'whether a consumer is connected'),
  temporary: boolean,
  failover: described(boolean, 'whether it was created with `failover`'),
  isCopy: described(boolean, "whether it is a standby's copy of the primary's slot"),
  lost: described(boolean, 'whether PostgreSQL has invalidated it'),
  lagBytes: described(numberOrNull, 'the WAL that its consumer has not confirmed'),
  retainedBytes: described(numberOrNull, 'the WAL that it keeps'),
  safeBytes: described(numberOrNull, 'the WAL that can be written before it is lost'),
  xminAge: described(numberOrNull, 'the age of the oldest transaction whose rows it keeps'),
  catalogXmin: described(textOrNull, 'the oldest transaction whose catalog rows it keeps'),
});
export type UserSlot = TypeOf<typeof userSlot>;

export const slotStatus = object({
  member: text,
  ...fieldsOf(userSlot),
  survivesFailover: described(nullable(boolean), 'null unless it is on the primary'),
  copies: described(texts, 'the replicas that could take over with it'),
  waitsFor: described(texts, 'the absent members for which its consumer waits'),
});
export type SlotStatus = TypeOf<typeof slotStatus>;

/** Of a slot on a standby: it is the standby's own, and no consumer is connected to it. */
export const isUnusedLogical = ({ type, isCopy, active, temporary, lost }: UserSlot): boolean =>
  type === 'logical' && !isCopy && !active && !temporary && !lost;

/** The slots of a group's primary, so that any leading agent can tell which a new primary lacks. */
export const primarySlots = object({
  term: number,
  names: texts,
  /** Those that the primary of the term before had, and this one has not. */
  lost: texts,
  /** The first `names` of this term. A former primary's slot of such a name is superseded. */
  inherited: texts,
});
