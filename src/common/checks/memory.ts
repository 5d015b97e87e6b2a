/** Checks whether a machine has the shared memory that the members need. */
import { usableMemory } from '../../system/memory-limit.ts';
import { statfs } from '../../system/paths/fs.ts';
import type { ErrorReport } from '../../system/errors.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { LEAST_MEMORY } from '../../manifest/sizing.ts';

export interface MemoryFacts {
  /** The usable memory in bytes: that of the machine, or the container's limit if it is lower. */
  memory: number;
  /** The free space in /dev/shm in bytes; null if /dev/shm does not exist. */
  devShm: number | null;
}

export async function memoryFacts(): Promise<MemoryFacts> {
  const shm = await statfs('/dev/shm').catch(() => null);
  return {
    memory: usableMemory(),
    devShm: shm === null ? null : shm.bavail * shm.bsize,
  };
}

/** PostgreSQL's default value (config.sgml, runtime-config-resource). */
const SHARED_BUFFERS = 128 * 1024 * 1024;
/**
 * The space in /dev/shm that a server uses without parallel queries, rounded up: the segments for
 * its control data and for pgstat.
 */
const SMALLEST_SEGMENT = 2 * 1024 * 1024;
const BLOCK = 8192;
const UNIT: Record<string, number> = {
  b: 1,
  kb: 1024,
  mb: 1024 ** 2,
  gb: 1024 ** 3,
  tb: 1024 ** 4,
};

/**
 * Converts a memory setting to bytes. A number without a unit is multiplied by `unit`. Returns null
 * if the value is not a size.
 */
export function memorySetting(value: string, unit: number): number | null {
  const match = /^\s*'?\s*(\d+(?:\.\d+)?)\s*(b|kb|mb|gb|tb)?\s*'?\s*$/i.exec(value);
  if (match === null) return null;
  return Number(match[1]) * (match[2] === undefined ? unit : (UNIT[match[2].toLowerCase()] ?? 1));
}

/**
 * Returns an error if this machine has too little shared memory for `count` members of each group,
 * or null.
 */
export function judgeMemory(
  groups: readonly { group: GroupSpec; count: number }[],
  facts: MemoryFacts,
): ErrorReport | null {
  let buffers = 0;
  let segments = 0;
  let count = 0;
  let claimed = 0;
  for (const { group, count: members } of groups) {
    const { settings, memory } = group;
    if (typeof memory === 'number') claimed += members * memory;
    const standard =
      memory === undefined ? SHARED_BUFFERS : (memory === 'auto' ? LEAST_MEMORY : memory) / 4;
    buffers += members * (memorySetting(settings['shared_buffers'] ?? '', BLOCK) ?? standard);
    count += members;
    if ((settings['dynamic_shared_memory_type'] ?? 'posix') === 'posix') {
      segments +=
        members *
        (SMALLEST_SEGMENT +
          (memorySetting(settings['min_dynamic_shared_memory'] ?? '', 1024 ** 2) ?? 0));
    }
  }
  // A machine with 16 GB reports a few percent less, because the kernel keeps some.
  if (claimed > facts.memory * 1.1) {
    return {
      code: 'shared-memory',
      message: `\`memory\` gives the members on this machine ${mb(claimed)} together, and it has ${mb(facts.memory)}`,
      hint: '`memory` is the size for each member: lower it, or write `memory: auto`',
    };
  }
  if (buffers > facts.memory) {
    return {
      code: 'shared-memory',
      message: `the ${count} members on this machine want ${mb(buffers)} of shared_buffers together, and it has ${mb(facts.memory)} of memory`,
      hint: `set shared_buffers lower: a quarter of the memory for all of them would be ${mb(facts.memory / 4 / Math.max(1, count))} each`,
    };
  }
  if (segments > 0 && facts.devShm === null) {
    return {
      code: 'shared-memory',
      message: '/dev/shm is not there, and PostgreSQL keeps shared memory in it',
      hint: 'mount -t tmpfs tmpfs /dev/shm, or set dynamic_shared_memory_type to mmap',
    };
  }
  if (facts.devShm !== null && segments > facts.devShm) {
    return {
      code: 'shared-memory',
      message: `/dev/shm has ${mb(facts.devShm)} free, and the ${count} members on this machine want ${mb(segments)}`,
      hint: 'mount -o remount,size=1G /dev/shm (docker: --shm-size=1g), or set dynamic_shared_memory_type to mmap',
    };
  }
  return null;
}

const mb = (bytes: number): string => `${Math.floor(bytes / 1024 ** 2)} MB`;
