import { expect, it } from 'vitest';
import { readTail } from './files.ts';

it('reads the missing log of a server that has never started as empty', async () => {
  expect(await readTail('/nonexistent/postgresql.log')).toBe('');
});
