/** Makes data that are kept for a person safe to start: no subscription or job acts in their name. */
import { join } from 'node:path';
import { task } from '../system/account.ts';
import { appendFile, rm, writeFile } from '../system/paths/fs.ts';
import { AUTO_CONF_FILE, quoteSetting } from './config.ts';
import { isolation } from './isolation.ts';
import { majorOf } from './upgrade/carried.ts';
import { lastTimeline } from './wal-end.ts';

export const isolateKept = task(
  'isolate-kept',
  async ({ dataDir }: { dataDir: string }, { signal }) => {
    const add = (note: string, settings: Record<string, string>): Promise<void> => {
      const lines = Object.entries(settings).map(
        ([name, value]) => `${name} = ${quoteSetting(value)}`,
      );
      const text = ['', `# Added by pgorbit, so that ${note}.`, ...lines, ''].join('\n');
      return appendFile(join(dataDir, AUTO_CONF_FILE), text);
    };
    await add('these kept data run no subscription and no job', {
      ...isolation(Number(await majorOf(dataDir))),
      unix_socket_directories: '/tmp',
      default_transaction_read_only: 'on',
    });
    await rm(join(dataDir, 'standby.signal'), { force: true });
    // A crash recovery would stay on the timeline in pg_control.
    await add('the server replays all the WAL that it has', {
      restore_command: 'false',
      recovery_target_timeline: String(await lastTimeline(dataDir, signal)),
    });
    await writeFile(join(dataDir, 'recovery.signal'), '');
    return null;
  },
);
