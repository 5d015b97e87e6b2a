/** Measures the memory of this process. */
import { isOutOfDescriptors } from './errors.ts';

let lastKnown = 0;

/** Node opens a file for this, so a process that is out of descriptors gets the last known size. */
export function residentBytes(): number {
  try {
    lastKnown = process.memoryUsage.rss();
  } catch (error) {
    if (!isOutOfDescriptors(error)) throw error;
  }
  return lastKnown;
}
