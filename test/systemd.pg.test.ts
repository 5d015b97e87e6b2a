/**
 * The units of `agent install-service` under a real systemd. It runs as a user's service manager,
 * with mounts and a cgroup of its own, and sees only these units and its own targets.
 */
import { existsSync, readFileSync } from 'node:fs';
import { mkdir, readdir, rmdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { runningAgent } from '../src/common/process/pid-file.ts';
import type { Unit } from '../src/control/machine/service.ts';
import { readControlFile } from '../src/engine/control.ts';
import { ownCgroup, unifiedMount } from '../src/system/cgroup.ts';
import { agentDir } from '../src/system/home.ts';
import { ROOT } from './support/built.ts';
import { TestCluster } from './support/cluster.ts';
import { mustRun, runProgram, type Running, startProgram } from './support/program.ts';

const SYSTEMD = '/lib/systemd/systemd';
const CGROUPS = unifiedMount(readFileSync('/proc/mounts', 'utf8'));
const UNIT = 'pgorbit-test-h1.service';
const SECRET = 'made-up-secret';
const BOOT = `echo 0 > "$0/cgroup.procs" && umount -R /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup &&
  mkdir -p /run/systemd && mount -t tmpfs none /run/systemd && mkdir /run/systemd/system && exec ${SYSTEMD} --user`;

const possible = process.getuid?.() === 0 && CGROUPS !== null && existsSync(SYSTEMD);

describe.skipIf(!possible)(
  `systemd${possible ? '' : ' (skipped: needs root, systemd and cgroup v2)'}`,
  () => {
    let cluster: TestCluster;
    let manager: Running | undefined;
    let cgroup: string;
    let env: NodeJS.ProcessEnv;
    const systemctl = (...args: string[]) => mustRun('systemctl', ['--user', ...args], { env });
    const pgorbit = (...args: string[]) =>
      mustRun(join(ROOT, 'bin/pgorbit'), args, { env: { ...env, PGORBIT_HOME: cluster.home } });
    const agent = () => runningAgent(agentDir(cluster.home, 'test', 'h1'));
    const data = () => join(cluster.folder, 'own disk', 'data');

    /** Waits until the unit's process is the agent, and the cluster is healthy. */
    async function unitHasTakenOver() {
      const main = Number((await systemctl('show', '--value', '-p', 'MainPID', UNIT)).stdout);
      await expect.poll(agent).toMatchObject({ pid: main, listens: expect.anything() });
      await cluster.waitHealthy();
      // systemd restarts this agent, so it has no keeper.
      expect((await cluster.leftovers()).agents).toMatchObject([{ id: { pid: main } }]);
    }

    async function boot() {
      manager = startProgram('unshare', ['--mount', 'sh', '-c', BOOT, cgroup], { env });
      await expect
        .poll(async () => (await runProgram('systemctl', ['--user', 'show'], { env })).code)
        .toBe(0);
      await systemctl('start', UNIT);
      await unitHasTakenOver();
    }

    beforeAll(async () => {
      cluster = await TestCluster.open({
        env: {
          PGORBIT_S3_SECRET_ACCESS_KEY: SECRET,
          PGORBIT_S3_REGION: 'eu-west-1',
          AWS_SECRET_ACCESS_KEY: SECRET,
          AWS_CA_BUNDLE: '/etc/own-ca.pem',
        },
      });
      const { folder, firstPort } = cluster;
      cgroup = join(CGROUPS!, basename(folder));
      env = {
        PATH: process.env['PATH'],
        HOME: join(folder, 'empty'),
        XDG_RUNTIME_DIR: join(folder, 'run'),
        SYSTEMD_UNIT_PATH: `${join(folder, 'units')}:/lib/systemd/user`,
      };
      for (const dir of [cgroup, join(folder, 'run')]) await mkdir(dir, { mode: 0o700 });
      await cluster.up(`cluster: test
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  main:
    storage: local
    commit: async
    router: { rw: ${firstPort + 21} }
    archive: { to: ${folder}/backups }
    members:
      n1: { host: h1, role: primary, port: ${firstPort + 20}, path: ${folder}/own disk }
`);
    });

    afterAll(async () => {
      await manager?.stop('SIGKILL');
      await cluster.destroy();
      const below = await readdir(cgroup, { recursive: true, withFileTypes: true });
      const folders = below
        .filter((one) => one.isDirectory())
        .map((one) => join(one.parentPath, one.name));
      for (const dir of [cgroup, ...folders].sort().toReversed()) await rmdir(dir);
    });

    test('the unit waits for the mounts, and has no secret', async () => {
      const { folder, home } = cluster;
      const result = await cluster.cli(
        'agent',
        'install-service',
        '--folder',
        join(folder, 'units'),
        '--json',
      );
      const [{ text, file }] = (result.json as { units: [Unit] }).units;
      expect(text).toContain(`RequiresMountsFor=${home} "${folder}/own disk"\n`);
      expect(text).toMatch(/^After=.*-backups\.mount$/m);
      expect(text).toContain('Environment=PGORBIT_S3_REGION=eu-west-1\n');
      expect(text).toContain('Environment=PGORBIT_S3_EXTRA_CA=/etc/own-ca.pem\n');
      expect(text).not.toContain(SECRET);
      expect(result.stderr).toContain('s3.yaml');
      const verdict = await runProgram('systemd-analyze', [
        'verify',
        '--man=no',
        '--recursive-errors=no',
        file!,
      ]);
      expect(verdict).toMatchObject({ code: 0, stdout: '', stderr: '' });
    });

    test('PostgreSQL keeps running when the unit starts and restarts', async () => {
      const before = await cluster.pids();
      await boot();
      await systemctl('restart', UNIT);
      await unitHasTakenOver();
      expect(await cluster.pids()).toEqual(before);
    });

    test('the router has moved into the unit', async () => {
      const { pid } = (await cluster.status()).groups[0]!.routers[0]!;
      expect(ownCgroup(readFileSync(`/proc/${pid}/cgroup`, 'utf8'))).toContain(`/${UNIT}`);
    });

    test('a stop right after a restart still shuts PostgreSQL down', async () => {
      await systemctl('restart', UNIT);
      await systemctl('stop', UNIT);
      expect((await readControlFile(data())).state).toBe('shut down');
      await systemctl('start', UNIT);
      await unitHasTakenOver();
    });

    test('`up` starts the agent in its unit after `down`', async () => {
      await pgorbit('down');
      await pgorbit('up');
      await unitHasTakenOver();
    });

    test("a shutdown stops PostgreSQL cleanly, and it starts again below the unit's cgroup", async () => {
      await cluster.must('sql', '-c', 'create unlogged table kept as select 1 as i');
      await systemctl('exit');
      await manager!.ended;
      expect((await readControlFile(data())).state).toBe('shut down');
      expect(await agent()).toBeNull();

      await boot();
      // Crash recovery would have emptied the table.
      expect((await cluster.cli('sql', '-c', 'select count(*) + 40 from kept')).stdout).toContain(
        '41',
      );
      const { n1 } = await cluster.pids();
      expect(ownCgroup(readFileSync(`/proc/${n1}/cgroup`, 'utf8'))).toContain(`/${UNIT}/pgorbit/`);
    });

    test('`destroy` removes the unit', async () => {
      await pgorbit('destroy', '--yes');
      expect(await readdir(join(cluster.folder, 'units'))).toEqual([]);
      expect((await systemctl('list-units', '--all')).stdout).not.toContain(UNIT);
      await systemctl('exit');
      await manager!.ended;
    });
  },
);
