import { expect, it } from 'vitest';
import { checkHbaRule, checkIdentMapping } from './access-rules.ts';
import { INVALID, VALID } from './testing/access-rules.ts';

it.each(VALID)('accepts %s', (rule) => {
  expect(checkHbaRule(rule)).toBeNull();
});

it.each([
  ...INVALID,
  ['host all all all trust # for now', 'a rule cannot contain a comment'],
  ['host all "bob all trust', 'a quotation mark is not closed'],
  ['host all all all trust\\', 'a rule cannot continue on another line'],
  ['host all all all trust\nlocal all all trust', 'a rule cannot continue on another line'],
  [
    'host all @users all trust',
    'a rule cannot refer to another file, which other members may not have',
  ],
  ['include rules.conf', 'a rule cannot refer to another file, which other members may not have'],
])('refuses %j', (rule, message) => {
  expect(checkHbaRule(rule)?.message).toBe(message);
});

it('requires three fields in a mapping for pg_ident.conf', () => {
  expect(checkIdentMapping('staff /^(.*)@example\\.org$ \\1')).toBeNull();
  expect(checkIdentMapping('staff alice')?.message).toBe('a mapping has three fields');
});

it.each([
  ['/^[[:alpha:]]+_(ro|rw)$', true],
  [String.raw`/^a\([)]\_`, true],
  ['/(?i)^admin', true],
  ['/***=(', true],
  ['/^[a-z', false],
  ['/(a))', false],
])('the pattern %s is accepted: %s', (pattern, isAccepted) => {
  expect(checkHbaRule(`host all "${pattern}" all reject`) === null).toBe(isAccepted);
});
