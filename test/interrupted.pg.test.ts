/**
 * Interrupts commands and agents. The next `up` must complete or undo their work, and nothing may
 * be left over.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { sleep } from '../src/system/lifecycle.ts';
import { targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { expectWhole, interrupt, moments, rounds } from './support/interruptions.ts';
import { SCENES, sceneManifest, whyNotHere } from './support/scenes.ts';
import { EVERYTHING } from './support/versions.ts';
import { Writer } from './support/writer.ts';

const scene = SCENES.btrfs;
const reason = await whyNotHere(scene);
const HOSTS = ['h1', 'h2', 'h3'];

describe.skipIf(reason !== null)(
  `interrupted: ${scene.what}${reason === null ? '' : ` (skipped: ${reason})`}`,
  () => {
    let cluster: TestCluster;

    beforeAll(async () => {
      cluster = await TestCluster.open();
      await cluster.up(sceneManifest(cluster, scene, { replicas: 2, hosts: HOSTS.length }));
    });
    afterAll(() => cluster?.destroy());

    for (const [what, before, args] of [
      ['add', '1', ['add', 'replica']],
      ['remove', '3', ['remove', 'n2']],
      ['scale out', '1', ['scale', '--replicas', '3']],
      ['scale in', '3', ['scale', '--replicas', '1']],
    ] as const) {
      for (const { signal, at } of rounds(EVERYTHING ? 2 : 1, 1600)) {
        test(`${what} with ${signal} after ${at} ms: the next up leaves a consistent cluster`, async () => {
          await cluster.must('scale', '--replicas', before);
          const victim =
            (await cluster.group()).members.find((one) => one.role === 'replica')?.name ?? '';
          const { pid } = await cluster.primary();
          await interrupt(
            cluster,
            args.map((word) => (word === 'n2' ? victim : word)),
            signal,
            at,
          );
          await cluster.must('up');
          await expectWhole(cluster);
          expect((await cluster.primary()).pid, 'the primary continues to run').toBe(pid);
        });
      }
    }

    const killAgents = async (): Promise<void> =>
      void (await Promise.all(HOSTS.map((host) => cluster.killAgent(host))));

    for (const at of moments(EVERYTHING ? 2 : 1, 900)) {
      test(`kill -9 of all agents ${at} ms after a new member started to be cloned`, async () => {
        const before = (await cluster.group()).members.length;
        const adding = cluster.start(['add', 'replica']);
        await expect
          .poll(async () => (await cluster.group()).members.length, {
            interval: 5,
          })
          .toBe(before + 1);
        await sleep(at);
        await killAgents();
        await adding.stop('SIGKILL');
        await cluster.must('up');
        expect(await expectWhole(cluster)).toHaveLength(before + 1);
        await cluster.must('scale', '--replicas', '2');
      });
    }

    for (const at of moments(EVERYTHING ? 2 : 1, 600)) {
      test(`kill -9 of all agents ${at} ms after the primary died`, async () => {
        const targets = await targetsIn(cluster);
        const before = await cluster.group();
        const writer = await Writer.start({ targets: () => targets, pauseMs: 10 });
        try {
          await expect.poll(() => writer.acknowledgements.count).toBeGreaterThan(50);
          const killed = performance.now();
          await cluster.kill(before.primary ?? '');
          await sleep(at);
          await killAgents();
          await cluster.must('up');
          await writer.acknowledgedAfter(killed, 60_000);
        } finally {
          await writer.stop();
        }
        expect(await expectWhole(cluster)).toHaveLength(3);
        expect(await writer.verify()).toMatchObject({ missing: [] });
      });
    }
  },
);
