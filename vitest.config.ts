import { relative } from 'node:path';
import { defineConfig } from 'vitest/config';
import { BaseSequencer, type Reporter, type TestSpecification } from 'vitest/node';
import { FAILURES_AT_ONCE } from './test/runs/failures.ts';
import { ALONE, QUICK, serverFiles, TOURS, WITH_SERVERS } from './test/runs/files.ts';
import { recording, resultsFile } from './test/runs/results.ts';
import { chooseSeed } from './test/runs/seed.ts';
import { SKIPPED } from './test/runs/skipped.ts';

const { env, argv } = process;
chooseSeed(env);

// A file that is named runs whole, also if it is long.
if (argv.slice(2).some((arg) => /\/|\.test\b/.test(arg) && !arg.startsWith('-')))
  env['PGORBIT_TESTS'] ||= 'long';
const level = env['PGORBIT_TESTS'];
const withServers = level === 'tours' ? TOURS : level ? serverFiles() : QUICK;

/** These replace modules, which needs a process of their own. */
const MOCKED = 'src/**/*.mocked.test.ts';

/** Starts the slow files first, so that short ones fill the end. */
class SlowFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId, project }: TestSpecification): number => {
      const at = [...QUICK, ...TOURS].indexOf(relative(project.config.root, moduleId));
      return at === -1 ? TOURS.length / 2 : at;
    };
    return (await super.sort(files)).sort((a, b) => rank(a) - rank(b));
  }
}

const LONGER_COMMANDS: Reporter = {
  onTestRunEnd() {
    if (level || env['npm_lifecycle_event'] !== 'test') return;
    console.log(`These test more, and take longer:
  npm run test:tours     every command and feature, once, on real clusters
  npm run test:long      the other tests with real servers
  npm run test:release   everything that a release needs`);
  },
};

const second = { ...WITH_SERVERS, sequence: { groupOrder: 1 } };

/**
 * unit: no PostgreSQL, no root, milliseconds; one process runs many files, because starting one for
 * each file takes longer than the tests. Afterwards, side by side, sim: the simulation, pg: real
 * PostgreSQL servers beside the code, and system: whole clusters. Last, one by one, alone.
 */
export default defineConfig({
  test: {
    reporters: [
      'default',
      FAILURES_AT_ONCE,
      SKIPPED,
      recording(resultsFile('quick'), () => true),
      LONGER_COMMANDS,
    ],
    globalSetup: 'test/support/global-setup.ts',
    sequence: { sequencer: SlowFirst },
    coverage: {
      include: ['src/**/*.{ts,tsx}'],
      exclude: ['**/testing/**', '**/*.d.ts'],
      reporter: ['text-summary', 'html'],
      reportsDirectory: '.cache/coverage',
    },
    projects: [
      {
        test: {
          name: 'unit',
          include: ['{src,test,sim,chaos,bench}/**/*.test.ts'],
          exclude: ['**/*.pg.test.ts', 'sim/*.test.ts', MOCKED, '**/node_modules/**'],
          setupFiles: 'test/support/property-seed.ts',
          // With threads, a child that one test starts briefly holds the sockets that another closes.
          pool: 'forks',
          isolate: false,
          maxWorkers: 3,
          testTimeout: 300_000,
          hookTimeout: 300_000,
          // A second, which is the default, is not enough on a busy machine.
          expect: { poll: { timeout: 60_000 } },
          sequence: { groupOrder: 0 },
        },
      },
      { test: { name: 'mocked', include: [MOCKED], ...second } },
      {
        test: { name: 'sim', include: ['sim/*.test.ts'], exclude: ['**/*.pg.test.ts'], ...second },
      },
      {
        test: {
          name: 'pg',
          include: withServers.filter((file) => !file.startsWith('test/')),
          ...second,
        },
      },
      {
        test: {
          name: 'system',
          include: withServers.filter((file) => file.startsWith('test/') && !ALONE.includes(file)),
          ...second,
        },
      },
      {
        test: {
          name: 'alone',
          include: withServers.filter((file) => ALONE.includes(file)),
          ...WITH_SERVERS,
          maxWorkers: 1,
          sequence: { groupOrder: 2 },
        },
      },
    ],
  },
});
