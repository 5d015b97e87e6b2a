/** Interrupts `up` and `destroy`. The next command must finish, and nothing may be left over. */
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { agentConfigFile } from '../src/common/process/config.ts';
import { TestCluster } from './support/cluster.ts';
import { expectWhole, interrupt, moments, rounds } from './support/interruptions.ts';
import { describeLeftovers } from './support/leftovers.ts';
import { SCENES, sceneManifest, whyNotHere } from './support/scenes.ts';
import { EVERYTHING } from './support/versions.ts';

const scene = SCENES.btrfs;
const reason = await whyNotHere(scene);

describe.skipIf(reason !== null)(
  `interrupted: ${scene.what}${reason === null ? '' : ` (skipped: ${reason})`}`,
  () => {
    let cluster: TestCluster;
    const manifestFile = (): string => join(cluster.folder, 'work', 'manifest.yaml');

    async function expectNothing(): Promise<void> {
      expect(describeLeftovers(await cluster.leftovers())).toBe('');
      expect(readdirSync(cluster.home, { recursive: true })).toEqual([]);
      expect(readdirSync(cluster.folder).filter((name) => name.startsWith('volume'))).toEqual([]);
    }

    async function destroyRest(): Promise<void> {
      const ended = await cluster.cli('destroy', '--yes');
      expect([0, 2], ended.stderr).toContain(ended.code);
      // Exit code 2 means that the killed command had not yet recorded the cluster, or had already
      // deleted it. At most PostgreSQL's programs, the lock and the folder are left.
      const left = readdirSync(cluster.home);
      if (ended.code === 2 && left.length > 0) {
        expect(['engines', 'test']).toEqual(expect.arrayContaining(left));
        await cluster.must('up', manifestFile());
        await cluster.must('destroy', '--yes');
      }
      await expectNothing();
    }

    beforeAll(async () => {
      cluster = await TestCluster.open();
      writeFileSync(manifestFile(), sceneManifest(cluster, scene, { replicas: 1 }));
    });
    afterAll(() => cluster?.destroy());

    for (const [round, { signal, at }] of rounds(EVERYTHING ? 3 : 1, 5000).entries()) {
      test(`up with ${signal} after ${at} ms: the next up completes it`, async () => {
        if (round > 0) {
          await cluster.must('destroy', '--yes');
          await expectNothing();
        }
        await interrupt(cluster, ['up', manifestFile()], signal, at);
        await cluster.must('up', manifestFile());
        expect(await expectWhole(cluster)).toEqual(['n1', 'n2']);
      });
    }

    test('destroy works without the certificates, which may not exist yet or may have been removed already', async () => {
      rmSync(join(cluster.home, 'test', 'admin', 'ca.crt'));
      await cluster.must('destroy', '--yes');
      await expectNothing();
    });

    test('destroy removes an agent without a configuration, and a manifest that was half written', async () => {
      await cluster.must('up', manifestFile());
      await cluster.must('down');
      const top = join(cluster.home, 'test');
      rmSync(agentConfigFile(join(top, 'h1', 'agent')));
      rmSync(join(top, 'h1', 'members'), { recursive: true });
      writeFileSync(join(top, '.manifest.yaml.1234.0a1b2c3d.tmp'), 'cluster: te');
      await cluster.must('destroy', '--yes');
      await expectNothing();
    });

    for (const { signal, at } of rounds(3, 1000)) {
      test(`destroy with ${signal} after ${at} ms: ${signal === 'SIGKILL' ? 'the next destroy' : 'the next up'} finishes it`, async () => {
        await cluster.must('up', manifestFile());
        await interrupt(cluster, ['destroy', '--yes'], signal, at);
        if (signal === 'SIGINT') {
          await cluster.must('up', manifestFile());
          expect(await expectWhole(cluster)).toEqual(['n1', 'n2']);
        }
        await destroyRest();
      });
    }

    test('the result of an interrupted `up` can be destroyed', async () => {
      for (const at of moments(2, 4000)) {
        await interrupt(cluster, ['up', manifestFile()], 'SIGKILL', at);
        await destroyRest();
      }
    });
  },
);
