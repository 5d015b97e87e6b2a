import { execFileSync } from 'node:child_process';
import {
  existsSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { makeChecksum } from '../../engine/basebackup/checksum.ts';
import { MANIFEST_FILE, formatManifest, parseManifest } from '../../engine/basebackup/manifest.ts';
import { verifyBackup } from '../../engine/basebackup/verify.ts';
import { sleep } from '../../system/lifecycle.ts';
import { TestPostgres, VERSIONS } from '../../wal/testing/postgres.ts';
import { INFO_FILE, encodeInfo, sha256 } from '../info.ts';
import { pruneBackups } from '../remove.ts';
import type { SystemFolder } from '../repository.ts';
import { checkRestorable } from '../restore/restore.ts';
import { parseTarget } from '../restore/target.ts';
import { type TakeOptions, takeBackup } from '../take.ts';
import { TestArchiving } from '../testing/archiving.ts';
import { restoreTo } from '../testing/restored.ts';
import { flip, query, sourceOf, startCopy, takeOptions, QUIET } from '../testing/server.ts';
import { verifyStored } from '../verify.ts';
import { combineBackups } from './combine.ts';
import { BLOCK_BYTES, standsFor } from './header.ts';
import { type Generation, checkLineage, generationAt, lineageOf } from './lineage.ts';
import { isNewPage, pageChecksum } from './page.ts';
import { tableOf } from './visibility.ts';
import { cleanUpIn, errorOf, errorWith, temporaryFolder } from '../../system/testing/fixtures.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { differingFiles } from '../../engine/testing/data-files.ts';
import { fullBuild, needingBuilds } from '../../engine/testing/full-builds.ts';

const SETTINGS = {
  checkpoint_timeout: '1h',
  hot_standby: 'on',
  summarize_wal: 'on',
  wal_keep_size: '64MB',
};

const cleanup = cleanUpIn(afterEach);

/** The statements that run before each backup. */
const ROUNDS: string[][] = [
  [
    'create extension amcheck',
    'create extension pg_visibility',
    "create table grows as select g as n, repeat('x', 200) as pad from generate_series(1, 8000) g",
    'create index on grows (n)',
    "create table shrinks as select g as n, repeat('y', 200) as pad from generate_series(1, 8000) g",
    'create table cut as select * from shrinks',
    'create table dropped as select * from shrinks',
    "create table rewritten as select g as n, repeat('z', 500) as pad from generate_series(1, 1500) g",
    'create table untouched as select * from rewritten',
    'create table empty (n int)',
    'create unlogged table volatile as select 1 as n',
    'create sequence counts',
    "select nextval('counts')",
    'create table wide (n int, big text)',
    "insert into wide select g, (select string_agg(md5((g * i)::text), '') from generate_series(1, 300) i) from generate_series(1, 50) g",
    'create database gone',
    'vacuum grows, shrinks',
  ],
  [
    "insert into grows select g, repeat('x', 200) from generate_series(8001, 11000) g",
    'update grows set n = -n where n % 1000 = 0',
    'delete from shrinks where n > 1500',
    'vacuum shrinks',
    'truncate cut',
    'drop table dropped',
    'create table created as select * from rewritten',
    'insert into empty values (1)',
    "select nextval('counts')",
    'drop database gone',
    'create database made',
    'update wide set big = reverse(big) where n = 7',
    'vacuum grows',
  ],
  [
    "insert into shrinks select g, repeat('w', 200) from generate_series(30001, 31000) g",
    'vacuum full rewritten',
    'insert into cut select * from grows where n < 500',
    'delete from created',
    'vacuum created',
    'create index on created (n)',
    'delete from empty',
    'vacuum empty',
    "update grows set pad = repeat('q', 200) where n between 2000 and 2100",
    'alter table untouched add column extra int',
  ],
  [
    'delete from grows where n > 100',
    'vacuum grows',
    "insert into created select g, '' from generate_series(1, 5000) g",
    "select nextval('counts')",
  ],
];

/** A checksum of the contents of each relation. */
const CONTENTS = `select c.relname, (xpath('/row/s/text()', query_to_xml(format('select count(*) || '' '' || coalesce(sum(hashtextextended(r::text, 0)), 0) as s from (select * from %I.%I) r', n.nspname, c.relname), false, true, '')))[1]::text
  from pg_class c join pg_namespace n on n.oid = c.relnamespace where c.relkind in ('r', 'S') and n.nspname = 'public' and c.relpersistence = 'p' order by 1`;

/** Checks indexes and visibility maps against their tables. */
async function checkServer(port: number): Promise<void> {
  expect(await query(port, 'show data_checksums')).toEqual([['on']]);
  await query(
    port,
    "select bt_index_check(i.indexrelid, true) from pg_index i join pg_class c on c.oid = i.indexrelid where c.relam = 403 and c.relpersistence = 'p'",
  );
  expect(
    await query(
      port,
      "select c.relname, v.* from pg_class c, verify_heapam(c.oid) v where c.relkind in ('r', 't', 'm') and c.relpersistence = 'p'",
    ),
  ).toEqual([]);
  expect(
    await query(
      port,
      "select c.relname, v.* from pg_class c, pg_check_visible(c.oid) v where c.relkind in ('r', 't')",
    ),
  ).toEqual([]);
  expect(await query(port, 'select sum(checksum_failures)::int from pg_stat_database')).toEqual([
    [0],
  ]);
}

/** The contents of the files that must be equal in two backups of an idle server. */
function filesOf(dir: string, folder = ''): Map<string, Buffer> {
  const found = new Map<string, Buffer>();
  for (const entry of readdirSync(join(dir, folder), { withFileTypes: true })) {
    const path = join(folder, entry.name);
    if (entry.isDirectory())
      for (const [name, content] of filesOf(dir, path)) found.set(name, content);
    else if (!/^(pg_wal\/.*|backup_label|backup_manifest|global\/pg_control)$/.test(path))
      found.set(path, readFileSync(join(dir, path)));
  }
  return found;
}

/** The pages of a visibility map, without their headers. */
const mapOf = (file: Buffer): Buffer[] =>
  Array.from({ length: file.length / BLOCK_BYTES }, (_, page) =>
    file.subarray(page * BLOCK_BYTES + 24, (page + 1) * BLOCK_BYTES),
  );
const bitsOf = (file: Buffer): number =>
  mapOf(file)
    .flatMap((page) => [...page])
    .filter((byte) => byte !== 0).length;
/** The places where the visibility map `file` has bits set that are clear in `other`. */
const setBeyond = (file: Buffer, other: Buffer): number[] =>
  mapOf(file).flatMap((page, number) => {
    const allowed = mapOf(other)[number];
    return [...page.keys()].filter((at) => (page[at]! & ~(allowed?.[at] ?? 0)) !== 0);
  });

const refusalOf = (system: SystemFolder, info: BackupInfo): Promise<unknown> =>
  errorOf(checkRestorable(system, info, parseTarget('latest'), QUIET));

describe.skipIf(!(18 in VERSIONS))('incremental backups (need PostgreSQL 18)', () => {
  const later = cleanUpIn(afterAll);
  let server: TestPostgres;
  let options: TakeOptions;
  let system: SystemFolder;
  /** For each round: its backup, a full backup of the same data (`twin`), and table checksums. */
  const rounds: { info: BackupInfo; twin: BackupInfo; contents: unknown[][] }[] = [];
  let beyond = '';

  const take = async (more: Partial<TakeOptions> = {}): Promise<BackupInfo> =>
    (await takeBackup({ ...options, ...more })).info;
  /** Options for a backup that builds on `from`, or on the newest suitable backup. */
  const incremental = (from: string | null = null): Partial<TakeOptions> => ({
    incremental: { from },
  });

  async function combined(folder: SystemFolder, info: BackupInfo): Promise<string> {
    const to = join(temporaryFolder(), 'data');
    await combineBackups({ ...QUIET, lineage: await lineageOf(folder, info), to });
    return to;
  }

  beforeAll(async () => {
    server = await TestPostgres.small(18, later, SETTINGS);
    options = await takeOptions(server, later);
    const archiving = new TestArchiving(options.store, () => sourceOf(server));
    later.push(() => archiving.stop());
    await archiving.streaming();
    let before: string | null = null;
    for (const statements of ROUNDS) {
      for (const statement of statements) await query(server.port, statement);
      const contents = await query(server.port, CONTENTS);
      const made = await takeBackup({
        ...options,
        ...(before === null ? {} : incremental(before)),
      });
      ({ system } = made);
      rounds.push({ info: made.info, twin: before === null ? made.info : await take(), contents });
      before = made.info.label;
    }
    await query(server.port, 'insert into empty select generate_series(1, 77)');
    beyond = await server.value('select pg_current_wal_lsn()');
    await query(server.port, 'truncate empty');
    await query(server.port, 'select pg_switch_wal()');
    await archiving.archived(server);
  });

  it('are smaller than full backups, and record their parent', async () => {
    const [full, ...others] = rounds.map(({ info }) => info);
    expect(full).toMatchObject({ kind: 'full' });
    expect(full!.parent).toBe(undefined);
    for (const [index, info] of others.entries()) {
      expect(info).toMatchObject({
        kind: 'incremental',
        // Further backups within the same second get a number.
        label: expect.stringMatching(/-incremental(-\d+)?$/),
        parent: { label: rounds[index]!.info.label },
      });
      expect(info.bytes).toBeLessThan(rounds[index + 1]!.twin.bytes / 2);
      expect((await verifyStored(system, info.label)).problems).toEqual([]);
    }
    const last = await verifyStored(system, others.at(-1)!.label);
    expect(last.lineage.map(({ info }) => info.label)).toEqual(
      rounds.map(({ info }) => info.label),
    );
  });

  it('combine into the same files as a full backup, on which a server starts', async () => {
    for (const { info, twin, contents } of rounds.slice(1)) {
      const data = await combined(system, info);
      expect(await verifyBackup(data)).toEqual([]);
      const [made, full] = [filesOf(data), filesOf(system.dataDir(twin.label))];
      expect([...made.keys()].sort()).toEqual([...full.keys()].sort());
      expect(
        [...made]
          .filter(([path, content]) => tableOf(path) === null && !content.equals(full.get(path)!))
          .map(([path]) => path),
      ).toEqual([]);
      // Combining may clear more bits of a visibility map than the server did, because WAL omits
      // some changes of the map. It must never set more.
      for (const [path, content] of made)
        if (tableOf(path) !== null) expect(setBeyond(content, full.get(path)!), path).toEqual([]);
      if (info === rounds[2]!.info)
        expect(
          [...made].some(([path, content]) => tableOf(path) !== null && bitsOf(content) > 0),
        ).toBe(true);
      expect(made.size).toBeGreaterThan(900);

      const { port } = await startCopy(18, data, cleanup);
      expect(await query(port, CONTENTS)).toEqual(contents);
      await checkServer(port);
      const copy = await takeOptions(server, cleanup);
      // This verifies all page checksums, because a base backup fails on a wrong one.
      await takeBackup({ ...copy, source: { ...copy.source, port } });
    }
  });

  const peer = needingBuilds('combine into the files of pg_combinebackup', 18);
  it.skipIf(peer.skip)(`${peer.name}`, async () => {
    const parts = rounds.map(({ info }) => system.dataDir(info.label));
    const theirs = join(temporaryFolder(), 'data');
    execFileSync(join(fullBuild(18)!, 'pg_combinebackup'), ['-N', '-o', theirs, ...parts]);
    const ours = await combined(system, rounds.at(-1)!.info);
    // The manifests have the times of the files, and visibility.ts clears more bits.
    const differing = differingFiles(ours, theirs, /^backup_manifest$/);
    expect(differing.filter((path) => tableOf(path) === null)).toEqual([]);
    for (const path of differing)
      expect(setBeyond(readFileSync(join(ours, path)), readFileSync(join(theirs, path)))).toEqual(
        [],
      );
  });

  it('use the same page checksums as PostgreSQL', () => {
    const data = system.dataDir(rounds[0]!.info.label);
    let seen = 0;
    for (const name of readdirSync(join(data, 'base', '5'))) {
      if (!/^\d+(_vm)?$/.test(name)) continue;
      const file = readFileSync(join(data, 'base', '5', name));
      for (let block = 0; block < Math.min(20, file.length / BLOCK_BYTES); block++) {
        const page = file.subarray(block * BLOCK_BYTES, (block + 1) * BLOCK_BYTES);
        if (isNewPage(page)) continue;
        expect(pageChecksum(page, block), `${name}, block ${block}`).toBe(page.readUInt16LE(8));
        seen++;
      }
    }
    expect(seen).toBeGreaterThan(300);
  });

  it('can be restored to the end of each backup, and to later targets', async () => {
    const restored = async (info: BackupInfo, target: string): Promise<unknown[][]> =>
      (await restoreTo(system, info, target, CONTENTS)).rows;
    const [, second, third] = rounds as [unknown, (typeof rounds)[0], (typeof rounds)[0]];
    expect(await restored(second.info, second.info.stopLsn)).toEqual(second.contents);
    expect(
      new Map((await restored(second.info, beyond)) as [string, string][]).get('empty'),
    ).toMatch(/^77 /);
    expect(new Map((await restored(third.info, 'latest')) as [string, string][]).get('empty')).toBe(
      '0 0',
    );
  });

  it('are refused if any of them has a flipped bit, and the error names the file', async () => {
    const [full, second, newest] = [rounds[0]!.info, rounds[1]!.info, rounds[2]!.info];
    const part = ({ label }: BackupInfo): string => {
      const found = readdirSync(system.dataDir(label), {
        recursive: true,
        encoding: 'utf8',
      }).filter((name) => /^base\/.*\/INCREMENTAL\./.test(name));
      return found.toSorted(
        (a, b) =>
          statSync(join(system.dataDir(label), b)).size -
          statSync(join(system.dataDir(label), a)).size,
      )[0]!;
    };
    const wal = (info: BackupInfo): string =>
      `pg_wal/${info.wal.find(({ name }) => name.length === 24)!.name}`;
    const cases: [info: BackupInfo, name: string, at: (size: number) => number][] = [
      [full, 'backup_manifest', (size) => size >> 1],
      [full, 'base/1/1259', () => 8000],
      [full, 'backup_label', () => 25],
      [second, 'global/pg_control', () => 3],
      [second, part(second), () => 0],
      [second, part(second), () => 9],
      [second, part(second), (size) => size - 1],
      [second, wal(second), () => 5000],
      [newest, part(newest), () => 5],
      [newest, part(newest), () => 13],
      [newest, 'backup_manifest', () => 100],
    ];
    for (const [{ label }, name, at] of cases) {
      const file = join(system.dataDir(label), name);
      const place = at(statSync(file).size);
      flip(file, place);
      const { problems } = await verifyStored(system, newest.label);
      expect(problems.map(({ message }) => message).join('\n'), `${file} at ${place}`).toContain(
        name,
      );
      expect(problems[0]!.message).toContain(label);
      // A restore makes the same check.
      if (place === 9 || place === 8000)
        expect(await refusalOf(system, newest)).toEqual(errorWith('backup-damaged', name));
      flip(file, place);
    }
    for (const { label } of [full, second]) {
      const file = system.path('backups', label, INFO_FILE);
      const at = readFileSync(file, 'utf8').indexOf('"source"') + 12;
      flip(file, at);
      expect(await refusalOf(system, newest)).toEqual(errorWith('backup-damaged', file));
      flip(file, at);
    }
    expect((await verifyStored(system, newest.label)).problems).toEqual([]);
  });

  it('are refused if they do not belong together, and the error names them', async () => {
    const [full, second, third] = [rounds[0]!.info, rounds[1]!.info, rounds[2]!.info];
    const at = (info: BackupInfo): Generation =>
      generationAt(system.store, system.key('backups', info.label, 'data'), info);
    const refused = async (...lineage: BackupInfo[]): Promise<string> =>
      ((await errorOf(checkLineage(lineage.map(at)))) as Error).message;
    expect(await refused(full, third)).toMatch(
      new RegExp(
        `${third.label}/data/backup_label builds on a backup that began at .*, and ${full.label} began at`,
      ),
    );
    expect(await refused(second, third)).toContain(
      `${second.label}/data/backup_label belongs to an incremental backup`,
    );
    expect(await refused(full, rounds[1]!.twin)).toContain(
      `${rounds[1]!.twin.label}/data/backup_label is of a full backup`,
    );
    expect(await refused(full, { ...second, systemIdentifier: '7' })).toContain(
      'belongs to the database system 7',
    );
    expect(await refused({ ...full, timeline: 2 }, second)).toContain('which is not in its past');
    expect(await refused({ ...full, stopLsn: third.startLsn }, second)).toContain(
      'which is not in its past',
    );

    // A backup of another database system that claims to have our system identifier.
    const other = await TestPostgres.small(18, cleanup, SETTINGS);
    const strange = await takeBackup(await takeOptions(other, cleanup));
    const stranger = generationAt(
      strange.system.store,
      strange.system.key('backups', strange.info.label, 'data'),
      { ...strange.info, systemIdentifier: full.systemIdentifier },
    );
    expect(await errorOf(checkLineage([stranger, at(second)]))).toEqual(
      errorWith(
        'backup-damaged',
        `${stranger.dir}/global/pg_control belongs to the database system`,
      ),
    );

    const missing = system.path('backups', second.label);
    renameSync(missing, `${missing}.away`);
    expect((await verifyStored(system, third.label)).problems).toMatchObject([
      {
        message: expect.stringContaining(`${missing} is missing, and ${third.label} builds on it`),
      },
    ]);
    renameSync(`${missing}.away`, missing);

    const file = system.path('backups', full.label, INFO_FILE);
    const whole = readFileSync(file);
    writeFileSync(file, encodeInfo({ ...full, manifestSha256: 'another' }));
    expect((await verifyStored(system, third.label)).problems).toMatchObject([
      {
        message: expect.stringContaining(
          `${system.path('backups', full.label)} is not the backup of that name`,
        ),
      },
    ]);
    writeFileSync(file, whole);
  });

  it('fail verification if a restore would refuse a file that agrees with its checksum', async () => {
    const { info } = rounds.at(-1)!;
    const data = system.dataDir(info.label);
    const { files, walRanges } = parseManifest(readFileSync(join(data, MANIFEST_FILE)));
    const part = [...files.values()].find(({ path, size }) => standsFor(path) && size > 12)!.path;
    /** The problems of the backup if the server had sent this file. */
    const problemsWith = async (path: string, bytes: Buffer): Promise<string[]> => {
      const sum = makeChecksum('CRC32C');
      sum.update(bytes);
      const checksum = { algorithm: 'CRC32C' as const, hex: sum.hex() };
      const manifest = formatManifest({
        systemIdentifier: info.systemIdentifier,
        walRanges,
        files: [
          ...[...files.values()].filter((file) => file.path !== path),
          { path, size: bytes.length, checksum },
        ].map((file) => ({ ...file, modifiedMs: 0 })),
      });
      const changes = [
        [join(data, path), bytes],
        [join(data, MANIFEST_FILE), manifest],
        [join(data, '..', INFO_FILE), encodeInfo({ ...info, manifestSha256: sha256(manifest) })],
      ] as const;
      const before = changes.map(([file]) => (existsSync(file) ? readFileSync(file) : null));
      for (const [file, content] of changes) writeFileSync(file, content);
      const { problems } = await verifyStored(system, info.label);
      for (const [index, [file]] of changes.entries())
        if (before[index]) writeFileSync(file, before[index]);
        else rmSync(file);
      return problems.map(({ message }) => message);
    };
    const bytes = readFileSync(join(data, part));
    bytes.writeUInt32LE(131_072, 12);
    expect(await problemsWith(part, bytes)).toEqual([
      `${data}: ${part} is not a valid incremental file: its block numbers are invalid`,
    ]);
    expect(await problemsWith(standsFor(part)!, Buffer.alloc(0))).toEqual([
      `${data}/${part} is a part of a file that the backup also has in full`,
    ]);
  });

  it('build on the newest intact backup', async () => {
    const newest = rounds.at(-1)!.twin.label;
    const file = join(system.dataDir(newest), 'backup_manifest');
    flip(file, 100);
    const chosen: string[] = [];
    const { label, parent } = await take({
      ...incremental(),
      onParent: (one) => void chosen.push(one.label),
    });
    expect(parent?.label).toBe(rounds.at(-1)!.info.label);
    expect(chosen).toEqual([parent?.label]);
    expect(await errorOf(take(incremental(newest)))).toEqual(errorWith('backup-damaged', file));
    expect(await errorOf(take(incremental('20200101T000000Z-full')))).toMatchObject({
      code: 'no-such-backup',
    });
    flip(file, 100);
    await system.remove(label);
  });

  it('are refused with a hint if the server has no WAL summaries', async () => {
    const other = await TestPostgres.small(18, cleanup, { ...SETTINGS, summarize_wal: 'off' });
    const own = await takeOptions(other, cleanup);
    expect(await errorOf(takeBackup({ ...own, ...incremental() }))).toMatchObject({
      code: 'needs-full-backup',
      message: expect.stringContaining('summarize_wal is off'),
      hint: expect.stringContaining('pgorbit set summarize_wal=on'),
    });
    other.configure({ summarize_wal: 'on' });
    await other.value('select pg_reload_conf()');
    await other.until('show summarize_wal', 'on');
    expect(await errorOf(takeBackup({ ...own, ...incremental() }))).toEqual(
      errorWith('needs-full-backup', 'has no backup'),
    );

    const full = await takeBackup(own);
    await other.value('create table t as select generate_series(1, 1000)');
    const next = await takeBackup({ ...own, ...incremental() });
    expect(next.info.parent?.label).toBe(full.info.label);
    const summaries = join(other.walDir, 'summaries');
    for (const name of readdirSync(summaries)) rmSync(join(summaries, name));
    const labels = await full.system.labels();
    expect(await errorOf(takeBackup({ ...own, ...incremental(full.info.label) }))).toMatchObject({
      code: 'needs-full-backup',
      message: expect.stringContaining('WAL summaries are required on timeline 1'),
      hint: expect.stringContaining('take a full backup'),
    });
    expect(await full.system.labels()).toEqual(labels);
    expect(await pruneBackups(full.system, 1)).toMatchObject({
      backups: [],
      needed: [{ backup: full.info.label, by: [next.info.label] }],
    });
  });

  it('follow a promotion, and never build on an abandoned timeline', async () => {
    const primary = await TestPostgres.small(18, cleanup, SETTINGS);
    await primary.value('create table t (n int)');
    const own = await takeOptions(primary, cleanup, { serverNow: async () => new Date() });
    const first = await takeBackup(own);
    const standby = await startCopy(
      18,
      first.system.dataDir(first.info.label),
      cleanup,
      primary.port,
    );
    await primary.value('insert into t select generate_series(1, 5)');
    while (((await query(standby.port, 'select count(*)::int from t')) as [[number]])[0][0] < 5)
      await sleep(20);
    await query(standby.port, "alter system set primary_conninfo = ''");
    await query(standby.port, 'select pg_reload_conf()');
    await primary.until('select count(*) from pg_stat_replication', '0');
    await primary.value('insert into t select generate_series(100, 3000)');
    const lost = await takeBackup({ ...own, ...incremental() });
    await primary.kill();
    await query(standby.port, 'select pg_promote(true)');
    // Write past the end of the old timeline, so that the server cannot notice the fork.
    const isPast = `select pg_current_wal_flush_lsn() > '${lost.info.stopLsn}'`;
    while ((await query(standby.port, isPast))[0]![0] !== true)
      await query(
        standby.port,
        'insert into t select 6 where not exists (select from t where n = 6); select pg_switch_wal(); select pg_logical_emit_message(true, $$x$$, repeat($$x$$, 100000))',
      );

    const source = { ...own.source, member: 'n2', port: standby.port };
    expect(await errorOf(takeBackup({ ...own, source, ...incremental(lost.info.label) }))).toEqual(
      errorWith('needs-full-backup', 'left it behind in a failover'),
    );
    const { system: folder, info } = await takeBackup({ ...own, source, ...incremental() });
    expect(info).toMatchObject({ timeline: 2, parent: { label: first.info.label } });
    expect((await verifyStored(folder, info.label)).problems).toEqual([]);
    const to = await combined(folder, info);
    const { port } = await startCopy(18, to, cleanup);
    expect(await query(port, 'select count(*)::int, max(n) from t')).toEqual([[6, 6]]);

    // An incremental backup can also be taken from a replica.
    const replica = await startCopy(18, to, cleanup, standby.port);
    await query(standby.port, 'insert into t values (7); checkpoint');
    while (((await query(replica.port, 'select count(*)::int from t')) as [[number]])[0][0] < 7)
      await sleep(20);
    const of = await takeBackup({
      ...own,
      source: { ...own.source, member: 'n3', port: replica.port },
      ...incremental(),
    });
    expect((await verifyStored(folder, of.info.label)).problems).toEqual([]);
  });
});

describe.skipIf(!(15 in VERSIONS))('PostgreSQL 15 (needs it to be installed)', () => {
  it('refuses an incremental backup, and gives the reason', async () => {
    const server = await TestPostgres.small(15, cleanup);
    const options = await takeOptions(server, cleanup, { incremental: { from: null } });
    expect(await errorOf(takeBackup(options))).toEqual(
      errorWith('needs-full-backup', 'incremental backups begin with 17'),
    );
  });
});
