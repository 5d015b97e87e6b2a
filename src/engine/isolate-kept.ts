/** Makes data that are kept for a person safe to start: no subscription or job acts in their name. */
import { join } from 'node:path';
import { task } from '../system/account.ts';
import { appendFile, rm } from '../system/paths/fs.ts';
import { AUTO_CONF_FILE, quoteSetting } from './config.ts';
import { isolation } from './isolation.ts';
import { majorOf } from './upgrade/carried.ts';

export const isolateKept = task('isolate-kept', async ({ dataDir }: { dataDir: string }) => {
  const settings = {
    ...isolation(Number(await majorOf(dataDir))),
    // Otherwise `pg_ctl start` returns as soon as the crash recovery begins.
    hot_standby: 'on',
    unix_socket_directories: '/tmp',
    default_transaction_read_only: 'on',
  };
  const lines = Object.entries(settings).map(([name, value]) => `${name} = ${quoteSetting(value)}`);
  const note = '# Added by pgorbit, so that these kept data run no subscription and no job.';
  await appendFile(join(dataDir, AUTO_CONF_FILE), ['', note, ...lines, ''].join('\n'));
  // Without this file, the server replays all the WAL that it has, and then admits sessions.
  await rm(join(dataDir, 'standby.signal'), { force: true });
  return null;
});
