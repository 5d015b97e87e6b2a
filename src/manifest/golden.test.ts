import { readFileSync, readdirSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { formatErrors } from './format.ts';
import { loadManifest, type CheckSetting } from './load.ts';

// Each testdata/x.yaml is an invalid manifest, and testdata/x.txt has the expected errors. After an
// intended change of a message, run `npx vitest run --update src/manifest/golden.test.ts` and
// review the diff. The engine's rules for settings are tested in src/engine; this file only needs
// one example.
const checkSetting: CheckSetting = (name, value) =>
  name === 'fsync' && value === 'off'
    ? { ok: false, reason: 'a crash would corrupt the data', instead: '`synchronous_commit: off`' }
    : { ok: true };

const folder = new URL('testdata/', import.meta.url);

describe('errors of invalid manifests', () => {
  for (const file of readdirSync(folder).filter((name) => name.endsWith('.yaml'))) {
    it(`${file} gives the errors in its .txt file`, async () => {
      const text = readFileSync(new URL(file, folder), 'utf8');
      const loaded = loadManifest(text, { file, baseDir: '/etc/pgorbit', checkSetting });
      expect(loaded.ok).toBe(false);
      const output = loaded.ok ? '' : formatErrors(loaded.errors, text);
      await expect(output).toMatchFileSnapshot(
        new URL(file.replace(/yaml$/, 'txt'), folder).pathname,
      );
    });
  }
});
