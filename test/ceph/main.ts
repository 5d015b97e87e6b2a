/**
 * `npm run ceph -- [FOLDER] [--osds N] [--address IP]`: runs a Ceph, by default on loopback, until
 * Ctrl-C, and then deletes it with all its images. examples/ceph.yaml expects it in ./ceph.
 */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { sleep } from '../../src/system/lifecycle.ts';
import { TestCeph, whyNoCeph } from './ceph.ts';

const PACKAGES = 'ceph-mon ceph-osd ceph-common qemu-utils qemu-block-extra libnbd-bin xfsprogs';

async function main(): Promise<string | null> {
  const { values, positionals } = parseArgs({
    options: {
      osds: { type: 'string', default: '3' },
      address: { type: 'string', default: '127.0.0.1' },
    },
    allowPositionals: true,
    strict: false,
  });
  if (Object.keys(values).length > 2)
    return 'Usage: npm run ceph -- [FOLDER] [--osds N] [--address IP]';
  const dir = resolve(process.env['INIT_CWD'] ?? '.', positionals[0] ?? 'ceph');
  const osds = Number(values.osds);
  if (!Number.isInteger(osds) || osds < 1 || osds > 9) return '--osds takes a number from 1 to 9';
  const address = String(values.address);
  const own = Object.values(networkInterfaces()).flatMap((all = []) =>
    all.filter(({ family }) => family === 'IPv4').map((one) => one.address),
  );
  if (!own.includes(address)) return `--address takes one of these: ${own.join(', ')}`;
  const whyNot = await whyNoCeph();
  if (whyNot !== null) return `${whyNot}: as root, apt-get install ${PACKAGES}`;
  if (existsSync(dir)) return `${dir} exists: name a new folder`;
  const stop = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => stop.abort());
  try {
    console.log(`Starting a monitor and ${osds} OSDs in ${dir}.`);
    const ceph = await TestCeph.start({ dir, osds, address });
    console.log(`Ceph runs until Ctrl-C, which deletes it. In a manifest:\n\n  ceph: ${ceph.yaml}`);
    while (!stop.signal.aborted) await sleep(60_000, stop.signal);
    await ceph.stop();
    return null;
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

const failure = await main();
if (failure !== null) console.error(failure);
process.exitCode = failure === null ? 0 : 1;
