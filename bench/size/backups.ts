/** `backup ls` of a repository with a backup for each night, and 100 segments for each day. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { agedRepository } from '../../src/backup/testing/aged.ts';
import { BIN } from '../../test/support/built.ts';
import { cleanUpWith } from '../../test/support/cleanup.ts';
import { mustRun } from '../../test/support/program.ts';
import { significant } from '../lib/stats.ts';
import type { SizePart } from './part.ts';

async function measure(days: number): Promise<{ seconds: number; megabytes: number }> {
  const dir = mkdtempSync(join(tmpdir(), 'pgorbit-bench-'));
  const remove = cleanUpWith(async () => rmSync(dir, { recursive: true, force: true }));
  try {
    const [repository, hook, usage] = [join(dir, 'r'), join(dir, 'hook.cjs'), join(dir, 'usage')];
    await agedRepository(repository, { days, segmentsADay: 100, segmentSize: 1 << 24 });
    // getrusage(2) would count the memory of this process, from which the command is forked.
    writeFileSync(
      hook,
      `const fs = require('node:fs');
      process.on('exit', () => fs.writeFileSync(${JSON.stringify(usage)}, JSON.stringify({
        ...process.cpuUsage(), status: fs.readFileSync('/proc/self/status', 'utf8') })));`,
    );
    const { stdout } = await mustRun(
      process.execPath,
      ['--require', hook, BIN, 'backup', 'ls', '--repo', repository],
      { env: { ...process.env, PGORBIT_HOME: join(dir, 'home') } },
    );
    const listed = new Set(stdout.match(/\w+Z-full/g)).size;
    if (listed !== days) throw new Error(`${listed} of ${days} backups were listed`);
    const used = JSON.parse(readFileSync(usage, 'utf8')) as NodeJS.CpuUsage & { status: string };
    return {
      seconds: significant((used.user + used.system) / 1e6),
      megabytes: Math.round(Number(/^VmHWM:\s+(\d+)/m.exec(used.status)![1]) / 1024),
    };
  } finally {
    await remove();
  }
}

/** It is quick at its full size. */
export const part: SizePart = async () => {
  const sizes = [36, 365] as const;
  const [few, many] = [await measure(sizes[0]), await measure(sizes[1])];
  return [
    {
      measure: 'backup ls: processor time (s)',
      sizes,
      values: [few.seconds, many.seconds],
      goal: { text: 'at most 12 times as much', met: many.seconds <= 12 * few.seconds },
    },
    {
      measure: 'backup ls: peak memory (MB)',
      sizes,
      values: [few.megabytes, many.megabytes],
      goal: { text: 'at most 200 MB', met: many.megabytes <= 200 },
    },
  ];
};
