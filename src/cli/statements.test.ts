import { expect, it } from 'vitest';
import { needsPsql } from './statements.ts';

it.each([
  ['-- dump\n/* a */ \\restrict key\nselect 1', String.raw`\restrict`],
  ['--\nCOPY public.t (a, b) FROM stdin', 'COPY public.t (a, b) FROM stdin'],
  ['/* a /* b */ */ copy t /* c */ from stdin', 'copy t /* c */ from stdin'],
  ["copy (select ' from stdin') to stdout", null],
  [String.raw`select '\'`, null],
])('needsPsql(%j) is %j', (statement, found) => {
  expect(needsPsql(statement)).toBe(found);
});
