import { expect, it, describe } from 'vitest';
import { parseComplaint, reservesAll } from './refused-settings.ts';

it('detects settings that leave no unreserved connection slot', () => {
  expect(reservesAll({ max_connections: '3' })).toContain('greater than');
  expect(reservesAll({ max_connections: '4' })).toBeNull();
  expect(reservesAll({ max_connections: '20', reserved_connections: '17' })).toContain('(20)');
});

describe('parseComplaint', () => {
  it("turns the server's messages into one sentence", () => {
    expect(
      parseComplaint(
        '2026 GMT [1] FATAL:  unrecognized configuration parameter "shared_bufers"\n',
        [['shared_bufers', '1']],
      ),
    ).toBe('unrecognized configuration parameter "shared_bufers"');
    expect(
      parseComplaint(
        'x FATAL:  invalid value for parameter "work_mem": "64XB"\nx HINT:  Valid units.\n',
        [['work_mem', '64XB']],
      ),
    ).toBe('invalid value for parameter "work_mem": "64XB" (Valid units.)');
  });
});
