/** The memory that this process and its children can use, by cgroups(7) and proc_pid_mountinfo(5). */
import { totalmem } from 'node:os';
import { join, relative } from 'node:path';
import { readFileSync } from './paths/fs.ts';

/**
 * The lowest limit of this process's cgroup and its visible ancestors, in bytes; Infinity if there
 * is none. Without a limit, a file contains `max` (v2) or a huge number (v1).
 * @param read returns the text of a file, or '' if it is missing
 */
export function cgroupLimit(read: (file: string) => string): number {
  const own = read('/proc/self/cgroup');
  const files = read('/proc/self/mountinfo')
    .split('\n')
    .flatMap((line) => {
      const isV2 = line.includes(' - cgroup2 ');
      if (!isV2 && !/ - cgroup .*\bmemory\b/.test(line)) return [];
      const [root = '/', point = '/'] = line.split(' ').slice(3);
      const path = (isV2 ? /^0::(.*)/m : /^\d+:[\w,]*\bmemory\b[\w,]*:(.*)/m).exec(own)?.[1];
      // A container may see only its own part of the hierarchy.
      const below = relative(root, path ?? root).split('/');
      const parts = below[0] === '..' ? [point] : [point, ...below];
      const names = isV2 ? ['memory.max', 'memory.high'] : ['memory.limit_in_bytes', 'memory.stat'];
      return parts.flatMap((_, i) => names.map((name) => join(...parts.slice(0, i + 1), name)));
    });
  const limits = files.map((file) =>
    Number(/^(?:hierarchical_memory_limit )?(\d+)$/m.exec(read(file))?.[1]),
  );
  return Math.min(...limits.filter((limit) => limit > 0 && limit < 2 ** 60));
}

function readOrNothing(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return '';
  }
}

/** The memory of the machine in bytes, or the limit of a container or a service if that is lower. */
export const usableMemory = (): number => Math.min(totalmem(), cgroupLimit(readOrNothing));
