import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { isSupportedNode, REQUIRED_NODE } from './node-version.ts';

test.each([
  ['26.4.0', true],
  ['v26.15.1\n', true],
  ['27.0.0', true],
  ['26.3.1', false],
  ['v24.12.0\n', false],
  ['', false],
])('Node %j is supported: %s', (version, isSupported) => {
  expect(isSupportedNode(version)).toBe(isSupported);
});

test('the command, the package and the README require the same Node', () => {
  const read = (name: string) => readFileSync(new URL(`../../${name}`, import.meta.url), 'utf8');
  const { engines } = JSON.parse(read('package.json'));
  expect(`Node ${engines.node.replace('>=', '')} or later`).toBe(REQUIRED_NODE);
  for (const name of ['bin/pgorbit', 'README.md']) expect(read(name)).toContain(REQUIRED_NODE);
});
