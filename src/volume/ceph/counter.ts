/**
 * Shows that an image has been rolled back. The primary raises a number in the image, and then notes
 * it in the register, which a rollback does not change.
 */
import type { RbdImage } from './image.ts';
import { ENTRY, Register } from './register.ts';

/** The number in the mounted image; 0 if there is none. */
export interface CounterFile {
  read(): Promise<number>;
  write(value: number): Promise<void>;
}

export async function raiseCounter(image: RbdImage, file: CounterFile): Promise<void> {
  const value = (await file.read()) + 1;
  await file.write(value);
  await image.addEntry(ENTRY.counter(value));
  await forgetCounters(image, value);
}

export async function forgetCounters(image: RbdImage, below = Infinity): Promise<void> {
  for (const value of (await Register.read(image)).counters)
    if (value < below) await image.removeEntry(ENTRY.counter(value));
}

/** @param accepts whether the image is to count as it is from now on */
export async function isRolledBack(
  image: RbdImage,
  file: CounterFile,
  accepts: boolean,
): Promise<boolean> {
  const noted = Math.max(0, ...(await Register.read(image)).counters);
  const isBehind = (await file.read()) < noted;
  if (isBehind && accepts) await file.write(noted + 1);
  return isBehind;
}
