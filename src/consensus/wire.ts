/**
 * The messages that agents exchange for the consensus: JSON in an envelope with a version.
 * wire.test.ts pins the shape of each version by a hash, so that any change needs a new
 * version. A message carries the version that introduced it, so that every agent that knows it reads it.
 */
import * as z from 'zod';
import type { Message } from './core/types.ts';
import { VERSIONS } from '../contract/versions.ts';

export const WIRE_VERSION = 1;
/** Adds the answer to an inquiry, which only an agent that knows this version asks for. */
export const INQUIRY_VERSION = VERSIONS.raftMessage;

const count = z.int().nonnegative();
const entry = z.strictObject({
  index: count,
  term: count,
  kind: z.enum(['data', 'conf', 'empty']),
  data: z.string(),
});
const conf = z.strictObject({ voters: z.array(z.string()), learners: z.array(z.string()) });
const snapshot = z.strictObject({ index: count, term: count, conf, data: z.string() });
const header = { from: z.string(), to: z.string(), term: count };

const raftMessage = z.discriminatedUnion('type', [
  z.strictObject({ ...header, type: z.literal('pre-vote'), lastIndex: count, lastTerm: count }),
  z.strictObject({ ...header, type: z.literal('pre-vote-reply'), granted: z.boolean() }),
  z.strictObject({
    ...header,
    type: z.literal('vote'),
    lastIndex: count,
    lastTerm: count,
    force: z.boolean(),
  }),
  z.strictObject({ ...header, type: z.literal('vote-reply'), granted: z.boolean() }),
  z.strictObject({
    ...header,
    type: z.literal('append'),
    prevIndex: count,
    prevTerm: count,
    entries: z.array(entry),
    commit: count,
    at: count,
  }),
  z.strictObject({
    ...header,
    type: z.literal('append-reply'),
    index: count,
    reject: z.boolean(),
    hintIndex: count,
    hintTerm: count,
    at: count,
  }),
  z.strictObject({
    ...header,
    type: z.literal('heartbeat'),
    commit: count,
    at: count,
    round: count,
  }),
  z.strictObject({ ...header, type: z.literal('heartbeat-reply'), at: count, round: count }),
  z.strictObject({ ...header, type: z.literal('snapshot'), snapshot, at: count }),
  z.strictObject({ ...header, type: z.literal('timeout-now') }),
  z.strictObject({ ...header, type: z.literal('read'), context: z.string() }),
  z.strictObject({ ...header, type: z.literal('read-reply'), context: z.string(), index: count }),
]);

const ask = z.discriminatedUnion('op', [
  /** Proposes a CasCommand, given as JSON. */
  z.strictObject({ op: z.literal('propose'), data: z.string() }),
  z.strictObject({
    op: z.literal('member'),
    change: z.strictObject({ op: z.enum(['add-learner', 'promote', 'remove']), id: z.string() }),
  }),
]);

const versioned = z.strictObject({ key: z.string(), revision: count, value: z.unknown() });
const answer = z.discriminatedUnion('kind', [
  z.strictObject({
    kind: z.literal('cas'),
    result: z.union([
      z.strictObject({ ok: z.literal(true), revision: count }),
      z.strictObject({ ok: z.literal(false), current: versioned.nullable() }),
    ]),
  }),
  z.strictObject({ kind: z.literal('done') }),
  /**
   * The request may be retried: for example, this agent is not the leader, or another change is in
   * progress.
   */
  z.strictObject({ kind: z.literal('again'), why: z.string() }),
  /** The request is unsafe, so retrying it does not help. */
  z.strictObject({ kind: z.literal('refused'), why: z.string() }),
]);

export const envelope = z.discriminatedUnion('kind', [
  z.strictObject({ v: z.literal(WIRE_VERSION), kind: z.literal('raft'), message: raftMessage }),
  z.strictObject({ v: z.literal(WIRE_VERSION), kind: z.literal('ask'), id: z.string(), ask }),
  z.strictObject({ v: z.literal(WIRE_VERSION), kind: z.literal('answer'), id: z.string(), answer }),
]);

export const inquiryEnvelope = z.strictObject({
  v: z.literal(INQUIRY_VERSION),
  kind: z.literal('raft'),
  message: z.strictObject({
    ...header,
    type: z.literal('inquiry-reply'),
    context: z.string(),
    lastIndex: count,
    lastTerm: count,
    voters: z.array(z.string()),
    lost: z.boolean(),
    vouches: z.boolean(),
  }),
});

export type Envelope = z.infer<typeof envelope> | z.infer<typeof inquiryEnvelope>;
export type LeaderRequest = z.infer<typeof ask>;
export type LeaderReply = z.infer<typeof answer>;

/**
 * The frequent types of messages with their fields, without the header. All values are counts,
 * except for `reject` and `entries`.
 */
const FREQUENT: Readonly<Record<string, readonly string[]>> = {
  heartbeat: ['commit', 'at', 'round'],
  'heartbeat-reply': ['at', 'round'],
  append: ['prevIndex', 'prevTerm', 'entries', 'commit', 'at'],
  'append-reply': ['index', 'reject', 'hintIndex', 'hintTerm', 'at'],
};
const RAFT_ENVELOPE_FIELDS = 3;
const HEADER_FIELDS = 4;

/**
 * A fast check for frequent messages, since the schema takes many times longer. If it returns
 * false, the schema decides.
 */
function isFrequent(value: Record<string, unknown>): boolean {
  const message = value['message'] as Record<string, unknown> | null | undefined;
  if (value['kind'] !== 'raft' || typeof message !== 'object' || message === null) return false;
  const fields =
    typeof message['type'] === 'string' && Object.hasOwn(FREQUENT, message['type'])
      ? FREQUENT[message['type']]
      : undefined;
  if (
    fields === undefined ||
    Object.keys(value).length !== RAFT_ENVELOPE_FIELDS ||
    Object.keys(message).length !== HEADER_FIELDS + fields.length
  )
    return false;
  if (
    typeof message['from'] !== 'string' ||
    typeof message['to'] !== 'string' ||
    !isCount(message['term'])
  )
    return false;
  return fields.every((name) => {
    const field = message[name];
    if (name === 'entries') return Array.isArray(field) && field.length === 0;
    return name === 'reject' ? typeof field === 'boolean' : isCount(field);
  });
}

const isCount = (value: unknown): boolean => Number.isSafeInteger(value) && (value as number) >= 0;

/** Returns the envelope, or the reason why `value` is not valid. */
export function parseEnvelope(
  value: unknown,
): { ok: true; envelope: Envelope } | { ok: false; why: string } {
  const version = (value as { v?: unknown } | null)?.v;
  if (version !== WIRE_VERSION && version !== INQUIRY_VERSION)
    return {
      ok: false,
      why: `it has version ${String(version)}, but this pgorbit reads versions up to ${INQUIRY_VERSION}`,
    };
  if (version === WIRE_VERSION && isFrequent(value as Record<string, unknown>))
    return { ok: true, envelope: value as Envelope };
  const parsed = (version === WIRE_VERSION ? envelope : inquiryEnvelope).safeParse(value);
  return parsed.success
    ? { ok: true, envelope: parsed.data }
    : { ok: false, why: z.prettifyError(parsed.error) };
}

/** Wraps a message of the core in an envelope. The message itself needs no conversion. */
export const asWire = (message: Message): Envelope =>
  message.type === 'inquiry-reply'
    ? { v: INQUIRY_VERSION, kind: 'raft', message }
    : { v: WIRE_VERSION, kind: 'raft', message };
