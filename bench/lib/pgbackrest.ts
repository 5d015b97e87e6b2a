/** Backs up the server of a cluster with pgBackRest, and runs a restored copy beside it. */
import { readFileSync } from 'node:fs';
import { chown, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { sleep } from '../../src/system/lifecycle.ts';
import { postgresOsUser } from '../../src/system/os-user.ts';
import { askMember } from '../../test/support/ask.ts';
import { cleanUpWith } from '../../test/support/cleanup.ts';
import type { TestCluster } from '../../test/support/cluster.ts';
import { mustRun } from '../../test/support/program.ts';
import { tool } from './pgbench.ts';

/** The number of threads or processes of both tools. */
export const JOBS = '2';

export interface PgBackRest {
  repository: string;
  /** The folder of the copy. */
  work: string;
  /** The data directory of the cluster's server. */
  source: string;
  /** @returns the milliseconds of the backup */
  backUp: () => Promise<number>;
  /** Resolves when the copy accepts writes at the end of the backup. `wal` is a folder of segments. */
  restore: (wal: string, ...options: string[]) => Promise<void>;
  ask: (sql: string) => Promise<string>;
  stop: (mode: 'fast' | 'immediate') => Promise<void>;
}

export async function openPgBackRest(cluster: TestCluster): Promise<PgBackRest> {
  const [repository, work] = [join(cluster.folder, 'pgbackrest'), join(cluster.folder, 'restored')];
  const user = await postgresOsUser();
  for (const folder of [repository, work]) {
    await mkdir(folder);
    if (user !== null) await chown(folder, user.uid, user.gid);
  }
  const source = (await askMember(cluster, 'show data_directory'))!;
  const uri = new URL(await cluster.uri());
  const as = {
    ...user,
    env: {
      PATH: process.env['PATH'],
      PGPASSWORD: decodeURIComponent(uri.password),
      PGBACKREST_REPO1_CIPHER_PASS: 'only for this benchmark',
    },
  };
  const run = async (command: string, ...more: string[]): Promise<number> => {
    const common = [
      '--no-config',
      '--stanza=bench',
      `--repo1-path=${repository}`,
      '--repo1-cipher-type=aes-256-cbc',
      `--lock-path=${work}`,
      '--log-level-file=off',
    ];
    return (await mustRun('pgbackrest', [...common, ...more, command], as)).ms;
  };
  const [socket] = String(await askMember(cluster, 'show unix_socket_directories')).split(',');
  const server = [
    `--pg1-path=${source}`,
    `--pg1-port=${uri.port}`,
    `--pg1-socket-path=${socket?.replaceAll('"', '')}`,
    `--pg1-user=${uri.username}`,
  ];
  await run('stanza-create', ...server);

  const copy = join(work, 'data');
  const pgCtl = (...args: string[]): ReturnType<typeof mustRun> =>
    mustRun(tool('pg_ctl'), ['-D', copy, '-l', join(work, 'log'), '-t', '3600', ...args], as);
  let stopMode = 'immediate';
  let stopCopy = async (): Promise<void> => {};
  return {
    repository,
    work,
    source,
    backUp: () =>
      run(
        'backup',
        ...server,
        '--type=full',
        '--start-fast',
        '--archive-check=n',
        '--repo1-bundle',
        '--compress-type=zst',
        '--compress-level=3',
        `--process-max=${JOBS}`,
      ),
    async restore(wal, ...options) {
      await run(
        'restore',
        `--pg1-path=${copy}`,
        `--process-max=${JOBS}`,
        `--spool-path=${work}`,
        '--type=immediate',
        '--target-action=promote',
        `--recovery-option=restore_command=cp ${wal}/%f %p`,
        ...options,
      );
      stopCopy = cleanUpWith(async () => void (await pgCtl('-m', stopMode, 'stop')));
      await pgCtl(
        '-o',
        `-c listen_addresses= -k ${work} -c hot_standby=off -c recovery_init_sync_method=syncfs`,
        'start',
      );
      // Without hot standby, pg_ctl returns before the recovery has ended.
      while (!/^ready/m.test(readFileSync(join(copy, 'postmaster.pid'), 'utf8'))) await sleep(20);
    },
    async ask(sql) {
      const login = ['-h', work, '-p', uri.port, '-U', uri.username, '-d', 'postgres'];
      return (await mustRun(tool('psql'), ['-qXAt', ...login, '-c', sql], as)).stdout.trim();
    },
    stop(mode) {
      stopMode = mode;
      return stopCopy();
    },
  };
}
