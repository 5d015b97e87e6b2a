import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { beforeAll, expect, it } from 'vitest';
import { ensureBuilt, ROOT } from './support/built.ts';

const PAGE = join(ROOT, 'dist', 'console', 'page');

beforeAll(ensureBuilt);

it("the console's page, with both languages, is under 200 kB compressed", () => {
  const files = readdirSync(PAGE).sort();
  expect(files).toEqual(['index.html', 'main.css', 'main.js']);
  const sizes = files.map((file) => gzipSync(readFileSync(join(PAGE, file))).length);
  expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(200_000);
});

it('the licenses of its libraries are shipped', () => {
  const licenses = readFileSync(join(ROOT, 'dist', 'THIRD-PARTY-LICENSES'), 'utf8');
  for (const name of ['preact', '@preact/signals', 'uplot'])
    expect(licenses).toContain(`node_modules/${name}/`);
});
