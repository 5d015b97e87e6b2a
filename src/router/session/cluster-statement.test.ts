import { expect, it } from 'vitest';
import { operationOf } from './cluster-statement.ts';

it.each([
  ["alter system dma add follower '10.0.0.2:5432'", 'add', 'replica', '10.0.0.2:5432'],
  ["ALTER SYSTEM DMA\n ADD  LEARNER 'h2:5432';", 'add', 'standby', 'h2:5432'],
  ["alter system dma drop follower 'n2' ; ", 'remove', undefined, 'n2'],
  [
    "alter system dma /* it's old */ drop follower 'n--2'; -- a replica",
    'remove',
    undefined,
    'n--2',
  ],
  ["alter system dma drop learner 'h2:5432'", 'remove', undefined, 'h2:5432'],
])('parses %j', (statement, kind, role, member) => {
  expect(operationOf(statement)).toEqual({ kind, member, ...(role && { role }) });
});

it('parses CHANGE LEADER as a switchover', () => {
  expect(operationOf("alter system dma change leader to 'n2'")).toEqual({
    kind: 'switchover',
    to: 'n2',
  });
});

it.each([
  ["alter system dma change follower 'n2' to learner", '0A000'],
  ["alter system dma change node 'n2' weight to 9", '0A000'],
  ['alter system dma force purge logs before 7', '0A000'],
  ["alter system dma add follower 'n2' or else", '42601'],
  ['alter system dma leader', '42601'],
  ["alter system dma change leader to 'n2' /* never closed", '42601'],
])('refuses %j', (statement, state) => {
  expect(() => operationOf(statement)).toThrow(expect.objectContaining({ state }));
});
