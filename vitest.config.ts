import { randomInt } from 'node:crypto';
import { defineConfig } from 'vitest/config';
import { BaseSequencer, type Reporter, type TestSpecification } from 'vitest/node';
import { NO_CITUS } from './src/sharding/testing/find-citus.ts';

// Randomized tests have a fixed seed unless a fresh one is requested, so that a commit has one result.
const { env } = process;
env['SEED'] ??= env['PGORBIT_TESTS'] === 'all' ? 'random' : '1';
if (env['SEED'] === 'random') {
  env['SEED'] = String(randomInt(1, 2 ** 30));
  process.stdout.write(`Randomized tests use SEED=${env['SEED']}\n`);
}

const everywhere = '{src,test,sim,chaos,bench}';

/** Tests with real servers use less than half a core each: they wait for disks and timers. */
const servers = {
  expect: { poll: { timeout: 60_000 } },
  testTimeout: 180_000,
  hookTimeout: 180_000,
  maxWorkers: 3,
  sequence: { groupOrder: 1 },
};

/**
 * Vitest starts large files first. These are small but take long, and would leave the machine half
 * idle at the end.
 */
const SLOW =
  /\/(sim\/(bites|run)|rewind\/\w+\.pg|test\/(chaos|lost-hosts|majority-lost|major-upgrade|mishaps|sharding)\.pg)\.test\.ts$/;

/** These check that a short interruption costs no lease, which holds only if the cores are free. */
const UPGRADES = 'test/{earlier-releases,replace-agents}.pg.test.ts';

/** These replace modules, which needs a process of their own. */
const MOCKED = 'src/**/*.mocked.test.ts';

/**
 * Files that vary the faults or the setup of other tests, and take long. They run with
 * PGORBIT_TESTS=all, or if they are named.
 */
const LONG = [
  'src/backup/incremental/incremental',
  'src/backup/s3/incremental',
  'src/backup/s3/s3',
  'src/engine/builds/builds',
  'src/engine/rewind/cases',
  'src/engine/rewind/refuse',
  'src/engine/upgrade/cases',
  'src/engine/upgrade/reuse',
  'src/engine/upgrade/upgrade',
  'src/members/postgres/views/install',
  'src/wal/scan',
  'test/adopt-changed',
  'test/adopt-foreign',
  'test/adopt-hosts',
  'test/adopt-killed',
  'test/adopt-patroni',
  'test/adopt-refusals',
  'test/backup-schedule',
  'test/bad-input',
  'test/builds',
  'test/change',
  'test/changed-servers',
  'test/changes-of-primary',
  'test/console-states',
  'test/console-hosts',
  'test/console-shards',
  'test/console-storage',
  'test/console-actions',
  'test/detach',
  'test/detach-killed',
  'test/differential',
  'test/encrypted-backups',
  'test/health-partitions',
  'test/histories',
  'test/hosts',
  'test/in-place',
  'test/interrupted',
  'test/little-wal',
  'test/lost-hosts',
  'test/lost-wal',
  'test/maintenance',
  'test/major-upgrade-cut',
  'test/major-upgrade-after',
  'test/major-upgrade-followers',
  'test/majority-lost',
  'test/measurements',
  'test/mishaps',
  'test/network-operations',
  'test/network-restore',
  'test/network-restore-cut',
  'test/ordinary-user',
  'test/planted-links',
  'test/production',
  'test/recovery-window',
  'test/repair',
  'test/router-hosts',
  'test/shard-operations',
  'test/sites',
  'test/stall',
  'test/standby',
  'test/tablespace',
]
  .map((name) => `${name}.pg.test.ts`)
  .filter((file) => !process.argv.some((arg) => arg.includes('/') && file.includes(arg)))
  .filter(() => env['PGORBIT_TESTS'] !== 'all');

/** Starts the slow files first, then the other whole clusters, so that short files fill the end. */
class SlowFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId, project }: TestSpecification): number =>
      SLOW.test(moduleId) ? 0 : project.name === 'system' ? 1 : 2;
    return (await super.sort(files)).sort((a, b) => rank(a) - rank(b));
  }
}

/** Says what has not run: the long files, and the tests of Citus, which neither Debian nor npm has. */
const SUMMARY: Reporter = {
  onTestRunEnd(modules) {
    const { length } = modules
      .flatMap(({ children }) => [...children.allTests()])
      .filter(({ fullName }) => fullName.includes(NO_CITUS));
    if (length > 0) console.log(`${length} tests were ${NO_CITUS} (see docs/guide/citus.md).`);
    if (!env['PGORBIT_TEST_S3'] && modules.some(({ moduleId }) => moduleId.includes('/backup/')))
      console.log(
        'The tests with SeaweedFS were skipped: `npm run with-s3 -- npm test` runs them.',
      );
    if (LONG.length > 0) console.log(`Only PGORBIT_TESTS=all runs ${LONG.join(', ')}.`);
  },
};

/**
 * unit: no PostgreSQL, no root, milliseconds; one process runs many files, because starting one for
 * each file takes longer than the tests. Afterwards, side by side, sim: the simulation, pg: real
 * PostgreSQL servers beside the code, and system: whole clusters. Last, and alone, upgrade.
 */
export default defineConfig({
  test: {
    reporters: ['default', SUMMARY],
    globalSetup: 'test/support/global-setup.ts',
    sequence: { sequencer: SlowFirst },
    projects: [
      {
        test: {
          name: 'unit',
          include: [`${everywhere}/**/*.test.ts`],
          exclude: ['**/*.pg.test.ts', 'sim/*.test.ts', MOCKED, '**/node_modules/**'],
          setupFiles: 'test/support/property-seed.ts',
          pool: 'threads',
          isolate: false,
          maxWorkers: 3,
          testTimeout: 60_000,
          hookTimeout: 60_000,
          // A second, which is the default, is not enough on a busy machine.
          expect: { poll: { timeout: 15_000 } },
          sequence: { groupOrder: 0 },
        },
      },
      { test: { name: 'mocked', include: [MOCKED], ...servers } },
      {
        test: { name: 'sim', include: ['sim/*.test.ts'], exclude: ['**/*.pg.test.ts'], ...servers },
      },
      {
        test: {
          name: 'pg',
          include: ['{src,sim,chaos,bench}/**/*.pg.test.ts'],
          exclude: LONG,
          ...servers,
        },
      },
      {
        test: {
          name: 'system',
          include: ['test/**/*.pg.test.ts'],
          exclude: [UPGRADES, ...LONG],
          ...servers,
        },
      },
      {
        test: {
          name: 'upgrade',
          include: [UPGRADES],
          ...servers,
          maxWorkers: 1,
          sequence: { groupOrder: 2 },
        },
      },
    ],
  },
});
