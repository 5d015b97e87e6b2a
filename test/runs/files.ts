/** Which test files belong to `npm test`, to `npm run test:tours`, and to `npm run test:long`. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../support/built.ts';

/** The files with real servers that `npm test` runs. */
export const QUICK = ['test/deployments.pg.test.ts', 'test/manual/readme.pg.test.ts'];

/** The files of `npm run test:tours`, the slowest first: the tours, and a test of each other feature. */
export const TOURS = [
  'src/engine/declared/plan',
  'test/tours/adopt-upgrade',
  'test/tours/ceph',
  'test/tours/quorum',
  'test/tours/sites',
  'test/tours/backups',
  'test/tours/repositories',
  'test/tours/extensions',
  'test/tours/hosts',
  'test/tours/network-volume',
  'test/tours/sharded',
  'test/sharded-recovery',
  'test/default-commit',
  'test/pgbouncer',
  'test/pgbouncer-logins',
  'test/undo-role',
  'test/compaction',
  'test/wal-disk',
  'test/zones',
  'test/without-pgorbit',
  'test/hostile-account',
  'test/container',
  'test/giving-up-root',
  'test/stopping-host',
  'test/console',
  'test/s3',
  'test/prometheus',
  'test/tls',
  'test/formats',
  'test/surface/surface',
  'test/access',
  'test/access-rules',
  'src/members/branch/operator',
  'src/sharding/sharding',
  'test/sharded-differential',
  'src/sharding/execute/rewritten',
  'src/router/router',
  'src/router/full-server',
  'src/router/split',
  'src/router/sharing',
  'src/router/session/canceled-commits',
  'src/sharding/execute/meaning',
  'src/sharding/session/settings',
  'src/sharding/commit/draws',
  'src/backup/take',
  'src/engine/fence',
  'src/wal/logger/logger',
  'src/decide/group/proof',
  'test/earlier-releases',
  'test/broken-link',
].map((name) => `${name}.pg.test.ts`);

/**
 * These run with no other file beside them, because they check what holds only if the cores are
 * free. Earlier releases stop a primary when their agent is held up for 1.6 s, a broken link has to
 * be relayed within a lease, and for the chaos rounds a commit that takes 3 s has failed.
 */
export const ALONE = ['earlier-releases', 'broken-link', 'chaos', 'chaos-network'].map(
  (name) => `test/${name}.pg.test.ts`,
);

/**
 * These are long by nature, and are steps of `npm run test:release`. A whole run of `test:long` leaves
 * them out, but they take their turn in a run with `--minutes`. Each text is a part of their paths.
 */
export const BEFORE_RELEASE = {
  chaos: ['test/chaos'],
  generators: [
    'test/differential.',
    'test/histories.',
    'restore-histories',
    'undo-random',
    'small-disks',
    'random-code',
  ],
  'earlier-releases': ['earlier-releases'],
  guides: ['test/manual/'],
  versions: ['version-tour'],
};

export const matches = (file: string, names: readonly string[]): boolean =>
  names.some((name) => file.includes(name));

/** All files with real servers, as paths below the project's folder. */
export const serverFiles = (): string[] =>
  ['bench', 'chaos', 'sim', 'src', 'test']
    .flatMap((top) =>
      readdirSync(join(ROOT, top), { recursive: true, encoding: 'utf8' }).map(
        (path) => `${top}/${path}`,
      ),
    )
    .filter((path) => path.endsWith('.pg.test.ts'))
    .sort();

const hasLongTests = (file: string): boolean =>
  /\b(longTest|WITH_LONG|LONG_NOTE)\b/.test(readFileSync(join(ROOT, file), 'utf8'));

/** A new file is long until it is added to TOURS, so that every file runs somewhere. */
export const longFiles = (): string[] =>
  serverFiles().filter((file) => ![...QUICK, ...TOURS].includes(file) || hasLongTests(file));

/** The files of a whole run of `test:long` with these words. */
export const longFilesNamed = (names: readonly string[]): string[] =>
  longFiles().filter((file) =>
    names.length > 0 ? matches(file, names) : !matches(file, Object.values(BEFORE_RELEASE).flat()),
  );

/**
 * Three clusters keep two cores busy. The limits only end what hangs, so they have to hold on the
 * slowest machine. Frequent polls would take the processor from what they wait for.
 */
export const WITH_SERVERS = {
  expect: { poll: { timeout: 120_000, interval: 200 } },
  testTimeout: 600_000,
  hookTimeout: 600_000,
  maxWorkers: 3,
};
