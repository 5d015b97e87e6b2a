import { expect, it } from 'vitest';
import { translate } from './errors.ts';

const error = (code: string, message = '') => ({ severity: 'ERROR' as const, code, message });
const FAILED = 'connection to the remote node failed with the following error:';
const ONE_PHASE = error('XX000', 'could not commit transaction for shard 1');
const POSTMASTER = error('XX000', 'postmaster was shut down, exiting');

it.each([
  ['a datanode that is down', '40001', error('08006', `${FAILED} Connection refused`), null],
  ['a refused login', '08006', error('08006', `${FAILED} FATAL:  role "r" does not exist`), null],
  ["the end of the gtm's postmaster in a statement", '40001', POSTMASTER, null],
  ["the end of the gtm's postmaster in a commit", '08007', POSTMASTER, []],
  ['a datanode that is lost in its commit', '08007', ONE_PHASE, [error('57P01')]],
  ['a deferred constraint', '23503', ONE_PHASE, [error('23503')]],
  ['a refusal without a code', '0A000', error('XX000', 'triggers are not supported'), null],
])('reports %s as %s', (_, code, given, failedCommit) => {
  expect(translate(given, failedCommit).code).toBe(code);
});
