/** On machines that are cut off from one another, at most one member answers /primary with 200. */
import { readFile, writeFile } from 'node:fs/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import { expectOnePrimary, HOSTS, upWithChecks } from './support/partitions.ts';
import { DEBIAN_15, whyNoEngine } from './support/scenes.ts';

const reason = (await whyNoLab()) ?? whyNoEngine(DEBIAN_15);

describe.skipIf(reason !== null)(`in partitions${reason ? ` (skipped: ${reason})` : ''}`, () => {
  let lab: Lab;
  let manifest: string;
  let primary = 'n1';

  beforeAll(async () => {
    lab = await Lab.create({ machines: HOSTS, diskSize: '3G' });
    manifest = await upWithChecks(lab, HOSTS, 'storage: local\n    commit: quorum');
  });
  afterAll(() => lab?.destroy());

  test('a quorum group', async () => {
    primary = await expectOnePrimary(lab, primary);
  });

  // Nothing stops such a primary when it is cut off, and only the lease ends its check.
  test('a primary that runs without a majority', async () => {
    const text = await readFile(manifest, 'utf8');
    await writeFile(manifest, text.replace('commit: quorum', '$&\n    without_majority: run'));
    const { code, stdout, stderr } = await lab.machine('h1').cli('up', manifest, '--json');
    expect(code, stderr).toBe(0);
    expect(stdout).toContain('without_majority');
    await expectOnePrimary(lab, primary);
  });
});
