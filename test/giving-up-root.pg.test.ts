/** Root's programs switch to PostgreSQL's account with every Node, or say at once why they can't. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { postgresOsUser } from '../src/system/os-user.ts';
import { BIN } from './support/built.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';
import { runProgram, type Ended } from './support/program.ts';

/** A Node that uses the system's libuv, such as conda-forge's. */
const NODE = process.env['PGORBIT_SHARED_NODE'];
const user = await postgresOsUser();

async function prepare(...node: [string, ...string[]]) {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  const rw = cluster.firstPort + 35;
  const file = join(cluster.folder, 'm.yaml');
  writeFileSync(
    file,
    quorumManifest({ cluster: 'test', version: 18, firstPort: cluster.firstPort }).replace(
      '    commit:',
      `    router: { rw: ${rw}, ro: ${rw + 1}, split: ${rw + 2} }\n$&`,
    ),
  );
  const [program, ...before] = node;
  const run = (...args: string[]): Promise<Ended> =>
    runProgram(program, [...before, BIN, ...args], {
      env: { ...process.env, PGORBIT_HOME: cluster.home },
    });
  return { cluster, file, run };
}

test.skipIf(user === null || NODE === undefined)(
  "a distribution's Node runs servers, a logger and routers (needs root and PGORBIT_SHARED_NODE)",
  async () => {
    const { cluster, file, run } = await prepare(NODE!);
    expect(await run('up', file)).toMatchObject({ code: 0 });
    expect((await run('sql', '-c', 'select 6 * 7')).stdout).toContain('42');
    const { pid } = (await cluster.group()).members.find(({ role }) => role === 'logger')!;
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      const status = readFileSync(`/proc/${pid}/task/${thread}/status`, 'utf8');
      expect(status).toContain(
        `Uid:${`\t${user!.uid}`.repeat(4)}\nGid:${`\t${user!.gid}`.repeat(4)}`,
      );
      expect(status).toMatch(/^CapPrm:\t0+$/m);
      expect(status).not.toMatch(/^Groups:.*\b0\b/m);
    }
  },
);

test.skipIf(user === null)(
  '`doctor` and `up` say why root cannot switch (needs root)',
  async () => {
    const { file, run } = await prepare(
      'setpriv',
      '--bounding-set=-setuid',
      NODE ?? process.execPath,
    );
    const cause = expect.stringMatching(/could not switch from root.*EPERM.*CAP_SETUID/s);
    expect(await run('doctor')).toMatchObject({ code: 1, stdout: cause });
    expect(await run('up', file)).toMatchObject({ code: 1, stderr: cause });
  },
);
