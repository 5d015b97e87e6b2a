import { expect, onTestFinished, test, vi } from 'vitest';
import { CLOCK } from './clock.ts';

test('a timer whose time has passed runs without a warning on standard error', async () => {
  const warn = vi.spyOn(process, 'emitWarning');
  onTestFinished(() => warn.mockRestore());
  await new Promise<void>((resolve) => CLOCK.after(-5, resolve));
  expect(warn).not.toHaveBeenCalled();
});
