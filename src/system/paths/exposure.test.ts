import { chmodSync, lchownSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { exposedPart, partChangedByOthers } from './exposure.ts';
import { isRoot } from './trust.ts';

test("what lies behind a trusted account's link is judged, too", async () => {
  const [own, other] = ['own', 'other'].map((name) => {
    const folder = mkdtempSync(join(tmpdir(), `pgorbit-${name}-`));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    return folder;
  }) as [string, string];
  const [link, open] = [join(own, 'link'), join(other, 'open')];
  mkdirSync(open);
  symlinkSync(other, link);
  // Root trusts whoever has called sudo.
  if (isRoot()) for (const path of [own, link]) lchownSync(path, 65534, 65534);
  const judge = async (mode: number) => {
    chmodSync(open, mode);
    const path = join(link, 'open');
    return isRoot() ? exposedPart(path, () => true) : partChangedByOthers(path);
  };
  expect([await judge(0o757), await judge(0o755)]).toEqual([open, null]);
});
