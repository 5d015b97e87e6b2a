import { expect, it } from 'vitest';
import { readTail } from './files.ts';

it('returns an empty string for a log file that does not exist', async () => {
  expect(await readTail('/nonexistent/postgresql.log')).toBe('');
});
