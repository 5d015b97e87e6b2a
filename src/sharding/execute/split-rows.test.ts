import { describe, expect, it } from 'vitest';
import { nodeOf, type Distribution } from '../catalog/distribution.ts';
import { formatOf, RowSplitter } from './split-rows.ts';

const nodes = ['dn1', 'dn2', 'dn3'];
const BY_TEXT: Distribution = { method: 'hash', column: 'k', family: 'text', nodes };
const BY_NUMBER: Distribution = { method: 'modulo', column: 'k', family: 'integer', nodes };
const KEYS = ['plain', 'tab\there', 'line\nhere', 'back\\slash', '', 'ähre', 'a,"b"', null];

const ROW_OF = {
  text: (key: string | null): string => `1\t${key?.replace(/[\\\t\n]/g, '\\$&') ?? '\\N'}\tx\\ty\n`,
  csv: (key: string | null): string =>
    `"1,2",${key === null ? '' : `"${key.replaceAll('"', '""')}"`}\r\n`,
};

function split(by: Distribution, options: object, data: string, size = 1000): string[] {
  const splitter = new RowSplitter(by, 1, formatOf(new Map(Object.entries(options)))!);
  const bytes = Buffer.from(data);
  const parts: Buffer[][] = [];
  for (let at = 0; at < bytes.length; at += size)
    parts.push(splitter.push(bytes.subarray(at, at + size)));
  parts.push(splitter.end());
  return nodes.map((_, i) => Buffer.concat(parts.map((one) => one[i]!)).toString());
}

describe.each(['text', 'csv'] as const)('COPY input in the format %s', (format) => {
  it.each([1, 2, 3, 7, 1000])('is routed by key when it arrives in chunks of %i bytes', (size) => {
    const dataOf = (keys: typeof KEYS): string => keys.map(ROW_OF[format]).join('');
    expect(split(BY_TEXT, { format }, dataOf(KEYS), size)).toEqual(
      nodes.map((node) => dataOf(KEYS.filter((key) => nodeOf(BY_TEXT, key) === node))),
    );
  });
});

it('accepts a last row without a line feed, and stops at the end-of-data marker', () => {
  expect(split(BY_NUMBER, {}, 'a\t1\nb\t-5')).toEqual(['', 'a\t1\n', 'b\t-5']);
  expect(split(BY_NUMBER, {}, 'a\t1\n\\.\nb\t2\n')).toEqual(['', 'a\t1\n', '']);
});

it('sends the header to every datanode', () => {
  const options = { format: 'csv', header: 'on', delimiter: ';' };
  expect(split(BY_NUMBER, options, 'v;k\na;3\n')).toEqual(['v;k\na;3\n', 'v;k\n', 'v;k\n']);
});
