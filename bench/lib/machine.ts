/** The machine on which a benchmark has run. */
import { readFileSync } from 'node:fs';
import { availableParallelism, cpus, loadavg, release, totalmem } from 'node:os';

export interface Machine {
  cpus: number;
  cpu: string;
  /** The total memory in bytes. */
  memory: number;
  kernel: string;
  distribution: string;
  node: string;
  /**
   * The load average over the last minute when the benchmark started. If it is high, other
   * processes may have affected the results.
   */
  load: number;
  /** The start of the benchmark in ISO 8601 format. */
  time: string;
}

export function machineFacts(): Machine {
  return {
    cpus: availableParallelism(),
    cpu: cpus()[0]?.model.trim() ?? 'unknown',
    memory: totalmem(),
    kernel: release(),
    distribution: distribution(),
    node: process.versions.node,
    load: loadavg()[0] ?? 0,
    time: new Date().toISOString(),
  };
}

function distribution(): string {
  try {
    return (
      /^PRETTY_NAME="?([^"\n]*)/m.exec(readFileSync('/etc/os-release', 'utf8'))?.[1] ?? 'unknown'
    );
  } catch {
    return 'unknown';
  }
}
