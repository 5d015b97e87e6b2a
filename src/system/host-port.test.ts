import { expect, test } from 'vitest';
import { hostPort, parseHostPort } from './host-port.ts';

test.each([
  ['10.0.0.1', '10.0.0.1:5433'],
  ['db.example', 'db.example:5433'],
  ['fd00::1', '[fd00::1]:5433'],
])('%s is written as %s, and read back', (host, text) => {
  expect(hostPort(host, 5433)).toBe(text);
  expect(parseHostPort(text)).toEqual({ host, port: 5433 });
});

test("an IPv6 address is also read without brackets, as in a member's report", () => {
  expect(parseHostPort('fd00::1:5433')).toEqual({ host: 'fd00::1', port: 5433 });
  expect(parseHostPort('n1')).toBeNull();
});
