/** On a network volume, nothing stops a primary that is cut off: only the lease ends its check. */
import { describe, onTestFinished, test } from 'vitest';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import { whyNoNetworkVolumes } from '../src/volume/testing/network.ts';
import { expectOnePrimary, HOSTS, upWithChecks } from './support/partitions.ts';
import { DEBIAN_15, whyNoEngine } from './support/scenes.ts';

const reason = (await whyNoLab()) ?? (await whyNoNetworkVolumes()) ?? whyNoEngine(DEBIAN_15);

describe.skipIf(reason !== null)(`in partitions${reason ? ` (skipped: ${reason})` : ''}`, () => {
  test('at most one member on a network volume answers /primary with 200', async () => {
    const hosts = [...HOSTS, 'store'];
    const lab = await Lab.create({ machines: hosts, diskSize: '3G' });
    onTestFinished(() => lab.destroy());
    await upWithChecks(
      lab,
      hosts,
      'volume: main\n    commit: async',
      'volumes:\n  main: { host: store, path: /srv/volume, size: 1GB }',
    );
    await expectOnePrimary(lab, 'n1');
  });
});
