import { expect, it } from 'vitest';
import { unfold } from './dynamic-sql.ts';

it.each([
  `raise notice E'a'\n'5\\'6" it\\'s'; execute q`,
  String.raw`raise notice '5\'6" it\'s'; execute q`,
  "execute E'set a'\n'.b = 1'",
  "execute U&'set a.b = 1'",
])('does not know what %j executes', (code) => {
  expect(unfold(code).isComplete).toBe(false);
});

it('knows a statement of constants and quoted names', () => {
  expect(unfold("execute E'set\\n' || /* a */ quote_ident(name) || $$ = 1$$")).toEqual({
    text: 'execute $0 || quote_ident ( name ) || $0 ; set "\ufffd" = 1',
    isComplete: true,
  });
});
