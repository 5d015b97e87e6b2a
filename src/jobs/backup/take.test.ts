import { expect, test } from 'vitest';
import { groupStatus } from '../../decide/cluster/testing/specs.ts';
import { inSession, PATIENT, SqlSession } from '../../engine/sql.ts';
import { freePort } from '../../wal/testing/postgres.ts';
import { chooseSource, serverNow } from './take.ts';

test('a source that has stopped is no internal error', async () => {
  const login = { host: '127.0.0.1', port: await freePort(), user: 'u', password: 'p' };
  await expect(
    inSession(new SqlSession({ ...login, ...PATIENT }), serverNow),
  ).rejects.toMatchObject({
    code: 'host-unreachable',
    message: expect.stringContaining('ECONNREFUSED'),
  });
});

test('a backup that finds no primary names the operation that is under way', () => {
  const group = groupStatus('main', [], { primary: null, operation: 'switchover to n2' });
  expect(() => chooseSource(group, undefined)).toThrow(
    'the primary of group main does not run (under way: switchover to n2)',
  );
});
