/** What `npm run test:release` runs, and what each step needs of the machine. */
import { spawnSync } from 'node:child_process';
import { whyNoLab } from '../../chaos/machines/lab.ts';
import { findPgBouncer } from '../../src/engine/pgbouncer.ts';
import { fullBuild } from '../../src/engine/testing/full-builds.ts';
import { findCitus } from '../../src/sharding/testing/find-citus.ts';
import { whyNoCeph } from '../ceph/ceph.ts';
import { BEFORE_RELEASE, longFilesNamed } from './files.ts';
import { forgetVerdicts, resultsFile } from './results.ts';
import type { Step } from './steps.ts';

function missingProgram(...names: string[]): string | null {
  const missing = names.find(
    (name) => spawnSync('sh', ['-c', 'command -v "$0"', name]).status !== 0,
  );
  return missing === undefined ? null : `${missing} is not installed`;
}

const npm = (script: string, ...args: string[]): string[] => [
  'npm',
  'run',
  '-s',
  script,
  '--',
  ...args,
];

/** Without SeaweedFS, the tests that need it say that they were skipped. */
const withS3 = (command: string[]): string[] =>
  missingProgram(process.env['PGORBIT_WEED'] ?? 'weed') === null
    ? npm('with-s3', ...command)
    : command;

const long = (name: string, files: string[]): Step => ({
  name,
  command: withS3(npm('test:long', ...files)),
  continueOption: '--continue',
  reset: () => forgetVerdicts(resultsFile('long'), longFilesNamed(files)),
});

const whyNoCitus = async (): Promise<string | null> =>
  (await findCitus()) === null ? 'Citus is not installed' : null;

export const releaseSteps = (): Step[] => [
  { name: 'check', command: npm('check') },
  { name: 'lint', command: npm('lint') },
  { name: 'test', command: withS3(npm('test')) },
  { name: 'tours', command: withS3(npm('test:tours')) },
  long('long', []),
  { name: 'install', command: npm('test:install') },
  { name: 'simulator', command: npm('sim', '--seeds', '3000') },
  { ...long('chaos-tests', BEFORE_RELEASE.chaos), whyNot: whyNoLab },
  { name: 'chaos', command: npm('chaos', '--rounds', '30', '--seed', '1'), whyNot: whyNoLab },
  {
    name: 'chaos-pgbouncer',
    command: npm('chaos', '--topology', 'pgbouncer', '--rounds', '15', '--seed', '1'),
    whyNot: async () =>
      (await findPgBouncer()) === null ? 'pgbouncer is not installed' : whyNoLab(),
  },
  {
    name: 'chaos-ceph',
    command: npm('chaos', '--topology', 'ceph', '--rounds', '20', '--seed', '1'),
    whyNot: async () => (await whyNoCeph()) ?? whyNoLab(),
  },
  { name: 'chaos-sharded', command: npm('chaos:sharded'), whyNot: whyNoLab },
  long('generators', BEFORE_RELEASE.generators),
  long('earlier-releases', BEFORE_RELEASE['earlier-releases']),
  { ...long('guides', BEFORE_RELEASE.guides), whyNot: whyNoLab },
  {
    name: 'image',
    command: npm('test:image'),
    whyNot: async () => missingProgram('mmdebstrap', 'buildah', 'docker-compose') ?? whyNoLab(),
  },
  {
    name: 'debian',
    command: ['node', 'test/debian/main.ts'],
    whyNot: async () => missingProgram('mmdebstrap', 'systemd-nspawn') ?? whyNoLab(),
  },
  {
    name: 'pgbouncer',
    command: ['test/debian/with-pgbouncer.sh', 'npx', 'vitest', 'run', 'test/pgbouncer'],
    whyNot: async () => missingProgram('mmdebstrap') ?? whyNoLab(),
  },
  {
    name: 'ceph',
    command: ['test/debian/with-ceph.sh', 'npx', 'vitest', 'run', 'test/tours/ceph', 'test/ceph'],
    whyNot: async () => missingProgram('mmdebstrap') ?? whyNoLab(),
  },
  // With Citus installed, the steps `tours` and `long` also run the tests of sharding on it.
  {
    name: 'citus-chaos',
    command: npm('chaos:sharded', '--citus'),
    whyNot: async () => (await whyNoCitus()) ?? whyNoLab(),
  },
  {
    name: 'citus-histories',
    command: npm('histories', '--engine', 'citus', '--seconds', '60'),
    whyNot: whyNoCitus,
  },
  ...[15, 16, 17, 18, 19].map((major) => ({
    name: `postgres-${major}`,
    command: ['env', `VERSION=${major}`, ...npm('test:long', ...BEFORE_RELEASE.versions)],
    whyNot: async () =>
      major < 18 && fullBuild(major) === null
        ? `PGORBIT_POSTGRES_${major} names no full build`
        : null,
  })),
];
