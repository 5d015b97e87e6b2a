import { expect, test } from 'vitest';
import { judgeName } from './diagnose-names.ts';

test.each([
  [false, ['192.0.2.1'], [], 'ok', 'db is 192.0.2.1'],
  [false, [], [], 'fail', 'db is not found'],
  [false, [], ['192.0.2.1'], 'warn', 'its last address 192.0.2.1 is used'],
  [true, ['192.0.2.1'], [], 'fail', 'which this machine does not have'],
  [true, ['127.0.1.1'], ['127.0.1.1'], 'warn', "other machines can't reach"],
  [true, ['127.0.1.1'], ['192.0.2.1', '127.0.1.1'], 'ok', 'also listens on 192.0.2.1'],
])('own: %s, found %j, known %j: %s', (isOwn, found, known, state, says) => {
  expect(judgeName({ name: 'db', isOwn, found, known })).toMatchObject({
    state,
    found: expect.stringContaining(says),
  });
});
