/** A host's part of `pgorbit doctor --report`. Its agent reads it, or a command on its machine. */
import { availableParallelism, freemem, loadavg, release, totalmem, uptime } from 'node:os';
import { redactLog } from '../common/report/redact.ts';
import { RELEASE } from '../contract/release.ts';
import type { HostReport } from '../model/host-report.ts';
import { toReport } from '../system/errors.ts';
import { hostDir } from '../system/home.ts';
import { statfs } from '../system/paths/fs.ts';
import { readLog } from '../system/tail.ts';
import { logsOfHost } from './host-logs.ts';

const LOG_LINES = 500;

export async function readHostReport(
  home: string,
  cluster: string,
  host: string,
): Promise<HostReport> {
  const { bavail, blocks, bsize } = await statfs(hostDir(home, cluster, host));
  const logs: HostReport['logs'] = {};
  for (const { file, source, group, member } of await logsOfHost(home, cluster, host))
    logs[[source, group, member].filter(Boolean).join(' ')] = await readLog(
      file,
      -1,
      LOG_LINES,
    ).then(
      ({ text }) => redactLog(source, text),
      (error: unknown) => [`(not read: ${toReport(error).message})`],
    );
  const machine = {
    time: new Date().toISOString(),
    release: RELEASE,
    node: process.version,
    kernel: `${release()} ${process.arch}`,
    isRoot: process.getuid?.() === 0,
    uptimeSeconds: Math.round(uptime()),
    cores: availableParallelism(),
    loadAverage: loadavg()[0]!,
    memoryBytes: totalmem(),
    freeMemoryBytes: freemem(),
    diskBytes: blocks * bsize,
    freeDiskBytes: bavail * bsize,
  };
  return { machine, logs };
}
