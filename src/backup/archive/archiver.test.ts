import { expect, test } from 'vitest';
import { UpstreamError } from '../../wire/client.ts';
import { explain } from './archiver.ts';

test.each([
  ['57P03', 'the database system is starting up', 'host-unreachable'],
  ['57P01', 'terminating connection due to administrator command', 'host-unreachable'],
  ['53300', 'number of requested standby connections exceeds max_wal_senders', 'operation-failed'],
])('the SQLSTATE %s of a source (%s) is reported as %s', (state, message, code) => {
  const error = new UpstreamError('db1:5432', { severity: 'FATAL', code: state, message });
  expect(explain(error, '/srv/backups')).toMatchObject({ code, message: `db1:5432: ${message}` });
});
