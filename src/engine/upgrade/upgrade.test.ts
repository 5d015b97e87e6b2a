import { describe, expect, it } from 'vitest';
import type { Engine } from '../find.ts';
import { chooseBuilds } from './builds.ts';
import { dataObstacles, notesOf, refusal, roomObstacles, type Circumstances } from './findings.ts';
import { forecast } from './forecast.ts';
import { initdbOptions } from './new-system.ts';
import { explainFailure, warningsIn } from './pg-upgrade.ts';
import type { Survey } from './survey.ts';

const GB = 2 ** 30;

const survey = (changes: Partial<Survey> = {}): Survey => ({
  installUser: { name: 'postgres', canLogin: true },
  template: { encoding: 'UTF8', datcollate: 'C', datctype: 'C', datlocprovider: 'c' },
  bytes: 10 * GB,
  locks: 6400,
  unreachable: [],
  preparedTransactions: [],
  slots: [],
  subscriptions: [],
  isCutOff: false,
  tablespaces: [],
  baseSettings: {},
  autoSettings: {},
  waysBack: [],
  hbaFile: '/data/pg_hba.conf',
  sessionSettings: [],
  databases: [],
  ...changes,
});

const when = (changes: Partial<Circumstances> = {}): Circumstances => ({
  oldMajor: 15,
  newMajor: 18,
  twin: false,
  copies: changes.twin === true,
  isOlderRelease: false,
  room: {
    disk: { place: '/volume', freeBytes: GB, totalBytes: 20 * GB },
    walDisk: undefined,
    followers: [],
    hasAside: false,
  },
  ...changes,
});

describe('the findings', () => {
  const logical = survey({
    slots: [{ name: 'feed', database: 'shop', active: false, lost: false, behind: true }],
    subscriptions: [{ name: 'shop.orders', enabled: true }],
  });

  it('ask for room for the data only if they are copied', () => {
    expect(roomObstacles(survey(), when())).toEqual([]);
    expect(refusal(roomObstacles(survey(), when({ twin: true })), '18.6')).toMatchObject({
      code: 'volume-full',
      message: expect.stringContaining('11520 MB on /volume'),
    });
  });

  it('ask for room for the copy of each replica, beside its old data', () => {
    const withReplica = (freeBytes: number): Circumstances => {
      const data = { place: 'the disk of n2', freeBytes, totalBytes: 40 * GB };
      return when({ room: { ...when().room, followers: [{ data }] } });
    };
    expect(roomObstacles(survey(), withReplica(20 * GB))).toEqual([]);
    expect(roomObstacles(survey(), withReplica(5 * GB))).toMatchObject([
      { code: 'volume-full', text: expect.stringContaining('on the disk of n2') },
    ]);
  });

  it('ask for room on the disk for WAL, which the old data go on using', () => {
    const walDisk = { place: '/wal', freeBytes: GB / 100, totalBytes: GB };
    const room = { ...when().room, walDisk, hasAside: true };
    expect(roomObstacles(survey(), when({ room }))).toMatchObject([
      { text: expect.stringMatching(/on \/wal.*restore --discard/) },
    ]);
  });

  it('count logical replication as lost before 17', () => {
    expect(dataObstacles(logical, when())).toEqual([]);
    expect(notesOf(logical, when())).toMatchObject([
      { code: 'logical-slots', loses: true },
      { code: 'subscriptions', loses: true },
    ]);
  });

  it('require consumed slots from 17 on', () => {
    expect(notesOf(logical, when({ oldMajor: 17 }))).toEqual([]);
    expect(dataObstacles(logical, when({ oldMajor: 17 }))).toMatchObject([
      { text: expect.stringContaining('nobody consumes: feed') },
    ]);
  });

  it('name the statistics only for a version that does not keep them', () => {
    expect(notesOf(survey(), when({ newMajor: 17 }))).toMatchObject([{ code: 'statistics' }]);
  });

  it('list all obstacles, and not too many names', () => {
    const found = survey({
      preparedTransactions: Array.from({ length: 12 }, (_, i) => `p${i}`),
      installUser: { name: 'boss', canLogin: false },
      waysBack: ['the link pg_xact'],
    });
    expect(refusal(dataObstacles(found, when()), '18.6').message).toMatch(
      /- there are prepared .* p9 and 2 more.*\n.*the link pg_xact.*\n.*connects as boss/,
    );
  });
});

describe('the options of initdb', () => {
  const control = { walSegmentSize: 64 * 2 ** 20, dataChecksumVersion: 0 };

  it('turn checksums off in a version that has them by default', () => {
    expect(initdbOptions(survey(), control, 18)).toContain('--no-data-checksums');
    expect(initdbOptions(survey(), control, 17).join()).not.toContain('checksums');
  });

  it('repeat the locale and the size of segments', () => {
    const template = { ...survey().template, datlocprovider: 'i', daticulocale: 'sv-SE' };
    expect(initdbOptions(survey({ template }), control, 18)).toEqual(
      expect.arrayContaining(['--locale-provider=icu', '--icu-locale=sv-SE', '--wal-segsize=64']),
    );
  });
});

describe('the choice of builds', () => {
  const few = ['postgres', 'initdb', 'pg_ctl'];
  const others =
    'pg_controldata pg_resetwal pg_upgrade pg_dump pg_dumpall pg_restore psql vacuumdb';
  const engine = (major: number, isFull: boolean): Engine => ({
    major,
    version: `${major}.1`,
    bin: `/${major}-${isFull ? 'full' : 'embedded'}`,
    source: 'folder',
    tools: new Set(isFull ? [...few, ...others.split(' ')] : few),
  });

  it('lets a full build stand in for the embedded one', () => {
    const all = [engine(17, true), engine(18, true)];
    expect(chooseBuilds(engine(18, false), engine(19, true), all).old.bin).toBe('/18-full');
  });

  it('says what to install for both sides', () => {
    expect(() => chooseBuilds(engine(17, false), engine(18, false), [])).toThrow(
      expect.objectContaining({ hint: expect.stringMatching(/install 17.* and .*install 18/) }),
    );
  });
});

describe('a failure of pg_upgrade', () => {
  const log = '/new/pg_upgrade_output.d/1/log/pg_upgrade_dump_5.log';
  const output = `Performing Upgrade\nRestoring global objects     ok\nRestoring database schemas\n*failure*\n\nConsult the last few lines of "${log}" for\nthe probable cause of the failure.\nFailure, exiting`;
  const explained = (text: string): unknown => explainFailure(output, new Map([[log, text]]));

  it('is explained without the statement, which may have a password', () => {
    const text = `pg_restore: creating X\npg_restore: error: ERROR:  no\nCommand was: CREATE SUBSCRIPTION s CONNECTION 'password=secret'`;
    expect(explained(text)).toEqual({
      code: 'unsafe',
      text: 'pg_upgrade: Restoring database schemas\npg_restore: error: ERROR:  no',
    });
  });

  it('has the code of a full disk', () => {
    expect(explained('ERROR:  No space left on device')).toMatchObject({ code: 'volume-full' });
  });
});

describe('the forecast', () => {
  const measured = [{ name: 'pg_upgrade', ms: 10_700 }];

  it('leaves out the time in which clients had the processors', () => {
    expect(forecast(measured, 0.5, false).steps).toContainEqual({ name: 'pg_upgrade', ms: 5_700 });
  });

  it('includes a voter in a quorum group', () => {
    expect(forecast(measured, 1, true).pauseMs).toBeGreaterThan(
      forecast(measured, 1, false).pauseMs,
    );
  });
});

it('finds the warnings of a pg_upgrade that has succeeded', () => {
  const file = '/new/pg_upgrade_output.d/1/unicode_dependent_rels.txt';
  const output = `Checking for prepared transactions                            ok
Checking for objects affected by Unicode update               warning

Your installation contains relations that might be affected by a new version of Unicode.
A list of potentially-affected relations is in the file:
    ${file}
Checking for presence of required libraries                   ok

*Clusters are compatible*`;
  const files = new Map([[file, 'In database: shop\n  (oid=16390) public.by_name\n']]);
  expect(warningsIn(output).map((one) => explainFailure(one, files).text)).toEqual([
    expect.stringMatching(
      /Unicode update: Your .* follows\.\nIn database: shop\n.*public\.by_name$/,
    ),
  ]);
  expect(warningsIn(output.replace('warning', 'ok'))).toEqual([]);
});
