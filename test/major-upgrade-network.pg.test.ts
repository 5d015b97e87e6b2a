/** A major upgrade of a group on a network volume, with a standby. */
import { describe, expect, test } from 'vitest';
import { needingBuilds } from '../src/engine/testing/full-builds.ts';
import { whyNoNetworkVolumes } from '../src/volume/testing/network.ts';
import { UPGRADE } from './support/major-upgrade.ts';
import { sharedManifest } from './support/manifest.ts';
import {
  expectWhole,
  LONG,
  membersWith,
  open,
  sampleAt,
  settings,
  standby,
} from './support/upgraded-followers.ts';

const suite = needingBuilds('the other members in a major upgrade', 15, 18);
const whyNot = await whyNoNetworkVolumes();

describe.skipIf(suite.skip)(`${suite.name}`, () => {
  const network = `are cloned on a network volume${whyNot === null ? '' : ` (skipped: ${whyNot})`}`;
  test.skipIf(whyNot !== null)(`${network}`, LONG, async () => {
    const cluster = await open((one) => {
      const { firstPort, volume } = one;
      const stored = { volume, storedOn: 'h3', size: '2GB', replicas: 1, hosts: 3 };
      return (
        sharedManifest({ version: 15, firstPort, settings, ...stored }) +
        standby(one, 1, 'host: h3, source: replica')
      );
    });
    const dump = await sampleAt(await cluster.uri());
    await cluster.must(...UPGRADE);
    await expectWhole(cluster, 18, dump);
    expect(await membersWith(cluster, 'files-reused')).toEqual(['s1']);
    await cluster.must('upgrade', '--rollback', '--accept-loss');
    await expectWhole(cluster, 15, dump);
  });
});
