/** Creates PostgreSQL instances in temporary folders for tests. */
import { postgresAccount, type Account } from '../../system/account.ts';
import { makeData } from '../../volume/data-folder.ts';
import { openDataDirectory } from '../data-directory.ts';
import { chmod, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { renderConfig } from '../config.ts';
import { openCgroup, type Cgroup } from '../../system/cgroup.ts';
import { fence } from '../fence.ts';
import { listEngines, type Engine } from '../find.ts';
import { renderHba, renderIdent } from '../hba.ts';
import { giveTo } from '../../system/os-user.ts';
import { startPostgres, type Postmaster } from '../postmaster.ts';
import { DEFAULT_SETTINGS } from '../settings.ts';
import { SqlSession } from '../sql.ts';
import { freePort } from '../../wal/testing/postgres.ts';

export const PASSWORD = "it's \\ secret";

/** Creates a temporary folder that every user may enter. */
export async function scratchFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'pgorbit-test-'));
  await chmod(folder, 0o755);
  return folder;
}

/** One installation of each major version on this machine. */
export async function testEngines(home: string): Promise<Engine[]> {
  const byMajor = new Map((await listEngines(home)).map((engine) => [engine.major, engine]));
  return [...byMajor.values()];
}

export interface Instance {
  folder: string;
  dataDir: string;
  logFile: string;
  port: number;
  engine: Engine;
  account: Account;
  cgroup: Cgroup | null;
  start(settings?: Record<string, string>): Promise<Postmaster>;
  connect(): SqlSession;
  /** Kills the server and deletes the folder. */
  destroy(): Promise<void>;
}

/**
 * Creates an instance in a folder below `parent` without starting it. With `cgroup: true`, it gets
 * its own cgroup if this machine supports it.
 */
export async function makeInstance(
  parent: string,
  name: string,
  engine: Engine,
  options: { cgroup: boolean },
): Promise<Instance> {
  const account = await postgresAccount();
  const { user } = account;
  const folder = join(parent, name);
  const dataDir = join(folder, 'data');
  const logFile = join(folder, 'log');
  await mkdir(folder);
  await giveTo(folder, user);
  const port = await freePort();
  const cgroup = options.cgroup ? await openCgroup(`test-${process.pid}/${name}`) : null;
  const sessions: SqlSession[] = [];

  const data = openDataDirectory(account, dataDir);
  await makeData(folder, account);
  await data.initdb({ engine, superuser: 'admin', password: PASSWORD });
  const settings = {
    ...DEFAULT_SETTINGS(engine.major),
    max_connections: '30',
    shared_buffers: '16MB',
  };
  await data.configure(
    {
      settings: renderConfig({ own: settings, user: {} }),
      hba: renderHba({
        replicationUser: 'repl',
        ownUsers: ['monitor'],
        rules: [],
        routers: false,
        logicalSlots: false,
        memberAddresses: ['127.0.0.1'],
        clients: [],
        tls: false,
      }),
      ident: renderIdent([]),
    },
    { written: null, quorum: false },
    false,
  );

  return {
    folder,
    dataDir,
    logFile,
    port,
    engine,
    account,
    cgroup,
    start: (extra = {}) =>
      startPostgres({
        engine,
        dataDir,
        port,
        listen: ['127.0.0.1'],
        socketDir: folder,
        logFile,
        account,
        cgroup,
        settings: extra,
      }),
    connect: () => {
      const session = new SqlSession({
        host: '127.0.0.1',
        port,
        user: 'admin',
        password: PASSWORD,
      });
      sessions.push(session);
      return session;
    },
    destroy: async () => {
      await Promise.all(sessions.map((session) => session.close()));
      await fence(dataDir, cgroup);
      await cgroup?.remove();
      await rm(folder, { recursive: true, force: true });
    },
  };
}
