/** Roles and a database for a manifest, and ways to look at them. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Drift } from '../../src/control/observe/declared.ts';
import { TestCluster } from './cluster.ts';
import { runAt } from './transfers.ts';

export const WAIT = { timeout: 150_000, interval: 300 };
export const FROM_FILE = 'a pass\'word "from" 文件';
export const DECLARED = `    roles:
      app: {}
      reports: { password_file: reports.txt, settings: { statement_timeout: 5min } }
    databases:
      shop: { owner: app, extensions: [pg_trgm, pg_stat_statements], read: [reports] }
`;

/** Opens a cluster's folder, with the password file that DECLARED names. */
export async function openWithPassword(env: NodeJS.ProcessEnv = {}): Promise<TestCluster> {
  const cluster = await TestCluster.open({ env: { PGORBIT_CLUSTER: 'test', ...env } });
  await writeFile(join(cluster.folder, 'work', 'reports.txt'), `${FROM_FILE}\n`, { mode: 0o600 });
  return cluster;
}

export function rolesOf(cluster: () => TestCluster) {
  const uriOf = (user: string, db = 'shop', ...more: string[]): Promise<string> =>
    cluster().uri('--user', user, '--db', db, ...more);
  const as = async (user: string, ...statements: string[]): Promise<unknown[][]> =>
    runAt(await uriOf(user), ...statements);
  const drift = async (): Promise<string[]> =>
    ((await cluster().must<{ drift?: Drift[] }>('status')).drift ?? []).map(
      ({ message }) => message,
    );
  return { uriOf, as, drift };
}
