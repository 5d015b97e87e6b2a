import { defineConfig } from 'vitest/config';

const everywhere = '{src,test,sim,chaos,bench}';

/** Tests with real servers use less than half a core each: they wait for disks and timers. */
const servers = {
  expect: { poll: { timeout: 60_000 } },
  testTimeout: 180_000,
  hookTimeout: 180_000,
  maxWorkers: 4,
  sequence: { groupOrder: 1 },
};

/**
 * unit: no PostgreSQL, no root, milliseconds; one process runs many files, because starting one for
 * each file takes longer than the tests. Afterwards, side by side, pg: real PostgreSQL servers
 * beside the code, and system: whole clusters.
 */
export default defineConfig({
  test: {
    globalSetup: 'test/support/built.ts',
    projects: [
      {
        test: {
          name: 'unit',
          include: [`${everywhere}/**/*.test.ts`],
          exclude: ['**/*.pg.test.ts', '**/node_modules/**'],
          pool: 'threads',
          isolate: false,
          maxWorkers: 3,
          testTimeout: 20_000,
          // A second, which is the default, is not enough on a busy machine.
          expect: { poll: { timeout: 15_000 } },
          sequence: { groupOrder: 0 },
        },
      },
      {
        test: {
          name: 'pg',
          include: ['{src,sim,chaos,bench}/**/*.pg.test.ts'],
          ...servers,
        },
      },
      {
        test: {
          name: 'system',
          include: ['test/**/*.pg.test.ts'],
          ...servers,
        },
      },
    ],
  },
});
