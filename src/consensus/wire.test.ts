import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import * as z from 'zod';
import type { Message } from './core/types.ts';
import {
  asWire,
  envelope,
  INQUIRY_VERSION,
  inquiryEnvelope,
  parseEnvelope,
  WIRE_VERSION,
} from './wire.ts';

/**
 * The hash of the message schema for each version of the wire format. Never change an entry: agents
 * of consecutive versions communicate during an upgrade.
 */
const PINNED: Record<number, string> = {
  1: 'feb0ad8335cad5e07f1e9296bdaacfb2',
  2: '8053c88e7aab58f3f82ceaef0fbfe8c6',
};

const header = { from: 'a', to: 'b', term: 3 };

describe('the wire format', () => {
  it.each([
    [WIRE_VERSION, envelope],
    [INQUIRY_VERSION, inquiryEnvelope],
  ])('does not change in version %i', (version, schema) => {
    const hash = createHash('sha256')
      .update(JSON.stringify(z.toJSONSchema(schema, { unrepresentable: 'any' })))
      .digest('hex');
    expect(hash.slice(0, 32)).toBe(PINNED[version]);
  });

  it("accepts the core's messages after a round trip through JSON", () => {
    const message = asWire({ ...header, type: 'heartbeat', commit: 2, at: 9, round: 1 });
    expect(parseEnvelope(JSON.parse(JSON.stringify(message)))).toEqual({
      ok: true,
      envelope: message,
    });
  });

  const frequent: Message[] = [
    { ...header, type: 'heartbeat', commit: 2, at: 9, round: 1 },
    { ...header, type: 'heartbeat-reply', at: 9, round: 1 },
    { ...header, type: 'append', prevIndex: 4, prevTerm: 2, entries: [], commit: 2, at: 9 },
    {
      ...header,
      type: 'append',
      prevIndex: 4,
      prevTerm: 2,
      entries: [{ index: 5, term: 3, kind: 'data', data: 'x' }],
      commit: 2,
      at: 9,
    },
    { ...header, type: 'append-reply', index: 4, reject: false, hintIndex: 0, hintTerm: 0, at: 9 },
  ];

  /**
   * parseEnvelope() checks frequent messages without the schema, for speed. The test compares the
   * two checks on messages in which one field is replaced, omitted or added.
   */
  it.each(frequent)('accepts and refuses the same messages as the schema: $type', (message) => {
    const odd = [
      undefined,
      null,
      -1,
      0.5,
      2 ** 53,
      '1',
      true,
      {},
      [],
      [1],
      NaN,
      0,
      'a',
      'heartbeat',
      'append',
    ];
    const variants: unknown[] = [
      asWire(message),
      { ...asWire(message), more: 1 },
      asWire({ ...message, more: 1 } as never),
      { ...asWire(message), kind: 'ask' },
    ];
    for (const field of Object.keys(message)) {
      for (const value of odd) variants.push(asWire({ ...message, [field]: value } as never));
      variants.push(
        asWire(
          Object.fromEntries(Object.entries(message).filter(([name]) => name !== field)) as never,
        ),
      );
    }
    for (const variant of variants)
      expect([variant, parseEnvelope(variant).ok]).toEqual([
        variant,
        envelope.safeParse(variant).success,
      ]);
    expect(parseEnvelope(asWire(message))).toEqual({ ok: true, envelope: asWire(message) });
  });

  it.each([
    [null, /version undefined/],
    [{ v: 3, kind: 'raft' }, /version 3/],
    [asWire({ ...header, type: 'vote', term: -1, lastIndex: 0, lastTerm: 0, force: true }), /term/],
    [asWire({ ...header, type: 'timeout-now', more: 1 } as never), /more/],
  ])('refuses %j', (value, why) => {
    expect(parseEnvelope(value)).toMatchObject({
      ok: false,
      why: expect.stringMatching(why) as unknown,
    });
  });
});
