/** The Ceph of a lab, and the checks of the image at the end of a round. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { imageName } from '../src/model/ceph.ts';
import { TestCeph } from '../test/ceph/ceph.ts';
import { runProgram } from '../test/support/program.ts';
import type { Place } from './clients/protocol.ts';
import type { Lab } from './machines/lab.ts';
import { CEPH, CLUSTER } from './topologies.ts';

/** Debian's package has it, and it can check a server of any later version. */
const AMCHECK = '/usr/lib/postgresql/15/bin/pg_amcheck';

/** A snapshot is what a power cut would leave, so a mount has to replay its log first. */
const REPAIR = `mkdir "$0.mount" && mount -o loop,nouuid "$0" "$0.mount" && umount "$0.mount" &&
  xfs_repair -n -f "$0"`;

/** Its processes end with the lab. */
export function startCeph(lab: Lab): Promise<TestCeph> {
  const place = lab.client(CEPH);
  const dir = join(lab.shared, 'ceph');
  return TestCeph.start({ dir, osds: 3, address: place.address, runIn: place.command([]) });
}

/** What `pg_amcheck` finds on the members, and `xfs_repair` in the image. */
export async function damageIn(
  ceph: TestCeph,
  lab: Lab,
  primary: Place,
  places: readonly Place[],
): Promise<string[]> {
  const failures: string[] = [];
  const check = async (what: string, command: string[], env = {}): Promise<void> => {
    const [file, ...args] = command;
    const options = { env: { PATH: process.env['PATH'], ...env }, timeoutMs: 120_000 };
    const { code, stdout, stderr } = await runProgram(file!, args, options);
    if (code !== 0) failures.push(`${what} ends with ${code}: ${(stdout + stderr).slice(-2_000)}`);
  };
  const snapshot = `${ceph.pool.pool}/${imageName(CLUSTER, 'main')}@check`;
  const copy = join(lab.folder, 'image');
  const amcheck = ({ name, host, port, user, password }: Place, ...more: string[]): Promise<void> =>
    check(
      `pg_amcheck of ${name}`,
      [AMCHECK, '-h', host, '-p', String(port), '-U', user, ...more, 'postgres'],
      { PGPASSWORD: password },
    );
  await amcheck(primary, '--install-missing', '--heapallindexed', '--parent-check');
  await ceph.admin('rbd', 'snap', 'create', '--skip-quiesce', snapshot);
  try {
    await ceph.admin('rbd', 'export', '--no-progress', snapshot, copy);
    await check('xfs_repair -n', ['unshare', '--mount', 'sh', '-c', REPAIR, copy]);
  } finally {
    await ceph.admin('rbd', 'snap', 'rm', snapshot);
    for (const path of [copy, `${copy}.mount`]) await rm(path, { recursive: true, force: true });
  }
  for (const place of places) if (place !== primary) await amcheck(place);
  return failures;
}
