/** A primary with one database for each test, and a copy of its files from before the mistakes. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import type {
  FormerParent,
  Loss,
  Merged,
  Mistake,
  MistakeKind,
  Undone,
} from '../../../model/mistake.ts';
import { UNDO_LOGINS } from '../../../model/top.ts';
import { command, TestPostgres } from '../../../wal/testing/postgres.ts';
import { quoteIdent, quoteLiteral } from '../../quote.ts';
import type { SqlTarget } from '../../sql.ts';
import { inspect } from '../inspect.ts';
import type { MergeOptions } from '../merge/merge.ts';
import { inDatabase, type Progress, type Servers } from '../session.ts';
import { bringBack, mergeRows, openCopy, type Source, type UndoOptions } from '../undo.ts';

const targetOf = ({ port }: TestPostgres): SqlTarget => ({
  host: '127.0.0.1',
  port,
  user: 'postgres',
  password: '',
  connectTimeoutMs: 120_000,
});

const QUIET: Progress = {
  signal: new AbortController().signal,
  onStep: () => {},
  onDetail: () => {},
  onWrite: () => {},
};

/** What the transaction has written so far, as the search would say it. */
const WRITTEN = `select json_build_object('oid', root::int8, 'name', relnamespace::regnamespace || '.' || quote_ident(c.relname),
    'inserted', sum(n_tup_ins), 'delete', sum(n_tup_del), 'update', sum(n_tup_upd))
  from pg_stat_xact_user_tables, coalesce(pg_partition_root(relid)::oid, relid) root, pg_class c
  where c.oid = root group by root, relnamespace, c.relname`;

type Lost = [kind: MistakeKind, name: string, ...columns: string[]];

export class Scenes {
  servers!: Servers;
  readonly bin: string;
  readonly #major: number;
  readonly #started: TestPostgres[] = [];
  readonly #setUps: (() => Promise<unknown>)[] = [];

  constructor(major: number, bin: string) {
    this.#major = major;
    this.bin = bin;
  }

  /** Declares a database. To be called before start(). */
  add(name: string, sql: string, options = ''): Scene {
    const scene = new Scene(this, name);
    this.#setUps.push(async () => {
      await this.run(
        `create database ${quoteIdent(name)} template template0 strategy file_copy ${options}`,
      );
      await scene.run(sql);
    });
    return scene;
  }

  /** Makes a database for one test, whose mistakes have copies of their own. `app` owns it. */
  async open(name: string, sql: string): Promise<Scene> {
    await this.run(
      `create database ${quoteIdent(name)} template template0 strategy file_copy owner app`,
    );
    onTestFinished(async () => {
      const made = await this.run(
        `select datname from pg_database where starts_with(datname || ' ', ${quoteLiteral(`${name} `)})`,
      );
      for (const one of made) await this.run(`drop database ${quoteIdent(one)} with (force)`);
    });
    const scene = new Scene(this, name);
    await scene.run(sql);
    return scene;
  }

  run(sql: string): Promise<string[]> {
    return inDatabase(this.servers.primary, 'postgres', undefined, (session) => session.run(sql));
  }

  async start(): Promise<void> {
    const settings = {
      fsync: 'off',
      wal_level: 'logical',
      max_prepared_transactions: 2,
      allow_in_place_tablespaces: 'on',
    };
    for (const _ of ['primary', 'copy'])
      this.#started.push(await TestPostgres.create(this.#major, { bin: this.bin, settings }));
    const [primary, copy] = this.#started as [TestPostgres, TestPostgres];
    this.servers = { primary: targetOf(primary), copy: targetOf(copy) };
    await this.run(
      `create role app login; create role reader; create role other; create role ${UNDO_LOGINS}`,
    );
    await this.run("create tablespace space location ''");
    for (const setUp of this.#setUps) await setUp();
    for (const server of this.#started) await server.stop();
    const hba = join(primary.data, 'pg_hba.conf');
    const rules = await readFile(hba, 'utf8');
    await writeFile(hba, `host all +${UNDO_LOGINS} all scram-sha-256\n${rules}`);
    await command('rm', ['-r', copy.data]);
    await command('cp', ['-a', primary.data, copy.data]);
    for (const server of this.#started) await server.start();
  }

  async destroy(): Promise<void> {
    for (const server of this.#started) await server.destroy();
  }
}

export class Scene {
  name: string;
  /** The databases that are copies from just before and just after a mistake. */
  readonly #copies = new Map<Mistake, [string, string]>();
  readonly #scenes: Scenes;

  constructor(scenes: Scenes, name: string) {
    this.#scenes = scenes;
    this.name = name;
  }

  /** Returns the first value of each row. */
  run(sql: string): Promise<string[]> {
    return inDatabase(this.#scenes.servers.primary, this.name, undefined, async (session) => {
      await session.run(
        'set search_path = public; set row_security = on; set application_name = test',
      );
      return session.run(sql);
    });
  }

  rows(table: string): Promise<string[]> {
    return this.run(`select (whole.*)::text from ${table} whole order by 1`);
  }

  async dump(): Promise<string> {
    const { bin, servers } = this.#scenes;
    const login = ['-h', '127.0.0.1', '-p', String(servers.primary.port), '-U', 'postgres'];
    const text = await command(join(bin, 'pg_dump'), [...login, '--create', this.name]);
    return text.replaceAll(/^\\(?:un)?restrict .*$/gm, '');
  }

  /** Runs `sql`, and describes it as the search would. A schema stands for its tables, too. */
  async mistake(sql: string, ...lost: Lost[]): Promise<Mistake> {
    const losses: Loss[] = [];
    for (const [kind, name, ...columns] of lost) {
      const literal = quoteLiteral(name);
      const tables = `select json_build_object('oid', oid::int8, 'name', relnamespace::regnamespace || '.' || quote_ident(relname),
        'kind', '${kind.replace('schema', 'table')}') from pg_class where`;
      const found = await this.run(
        kind === 'drop-schema'
          ? `select json_build_object('oid', ${literal}::regnamespace::int8);
             ${tables} relnamespace = ${literal}::regnamespace and relkind in ('r', 'p') and not relispartition`
          : `${tables} oid = ${literal}::regclass`,
      );
      for (const one of found)
        losses.push({ kind, name, columns, rows: null, unlogged: false, ...JSON.parse(one) });
    }
    const [oid, xid] = await this.run(
      `select oid from pg_database where datname = current_database(); select pg_current_xact_id(); ${sql}`,
    );
    return {
      id: '1-3000A28',
      time: '2026-01-02T03:04:05Z',
      database: this.name,
      databaseOid: Number(oid),
      kind: losses[0]?.kind ?? 'drop-database',
      tables: losses.map(({ name }) => name),
      rows: null,
      losses,
      xid: Number(xid),
      prepared: false,
      before: '0/3000A28',
    };
  }

  /** Another database with the same files. */
  async copy(suffix: string): Promise<Scene> {
    const name = `${this.name} ${suffix}`;
    await this.#scenes.run(
      `create database ${quoteIdent(name)} template ${quoteIdent(this.name)} strategy file_copy owner app`,
    );
    return new Scene(this.#scenes, name);
  }

  /**
   * Like mistake(), with an ID and copies of its own. It finds the rows that `sql` writes by itself,
   * so `lost` names only the other kinds.
   */
  async err(sql: string, ...lost: Lost[]): Promise<Mistake> {
    const number = this.#copies.size + 1;
    const known = await this.mistake('', ...lost);
    const existing = new Set(await this.run('select oid from pg_class'));
    const before = await this.copy(`before ${number}`);
    // A real copy has replayed all of the mistake but its commit.
    const [open] = await before.run(`begin; select pg_current_xact_id(); ${sql}; rollback`);
    const [xid, ...rest] = await this.run(`select pg_current_xact_id(); ${sql}; ${WRITTEN}`);
    const after = await this.copy(`after ${number}`);
    const { losses } = known;
    const inserted: NonNullable<Mistake['inserted']> = [];
    for (const text of rest.filter((one) => one.startsWith('{"oid"'))) {
      const { oid, name, ...counts } = JSON.parse(text) as { oid: number; name: string } & Record<
        'inserted' | 'delete' | 'update',
        number
      >;
      if (!existing.has(String(oid))) continue;
      for (const kind of ['delete', 'update'] as const)
        if (counts[kind] > 0)
          losses.push({ kind, oid, name, rows: counts[kind], columns: [], unlogged: false });
      if (counts.inserted > 0 && !losses.some((one) => one.oid === oid))
        inserted.push({ oid, name });
    }
    const mistake = {
      ...known,
      id: `1-${number}`,
      kind: losses[0]!.kind,
      xid: Number(open),
      subxids: [Number(xid)],
      inserted,
    };
    this.#copies.set(mistake, [before.name, after.name]);
    return mistake;
  }

  /** Leaves the private tables as pgorbit 0.4.0 did, which kept their records only in their comments. */
  async dropPlans(): Promise<void> {
    const plans = await this.run(
      "select oid::regprocedure from pg_proc where proname ~ '^pgorbit_undo_'",
    );
    await this.run(`drop function ${plans.join(', ')}`);
  }

  async drop(): Promise<Mistake> {
    const mistake = await this.mistake('');
    await this.#scenes.run(`drop database ${quoteIdent(this.name)} with (force)`);
    return mistake;
  }

  /** Any key of a parent is taken to be in doubt. @param given from new to old */
  async undo(given: Mistake | Mistake[], options: Partial<UndoOptions> = {}): Promise<Undone> {
    const mistakes = [given].flat();
    const { servers, bin } = this.#scenes;
    const { pending, parents, withInserted } = await inspect(
      servers.primary,
      mistakes,
      options.withInserted ?? false,
    );
    const sources: Source[] = [];
    for (const mistake of pending) {
      const copies = this.#copies
        .get(mistake)
        ?.map((database) => ({ ...servers.primary, database }));
      const inDoubt = new Map<number, FormerParent>();
      for (const { oid, schema, table } of copies ? parents : []) {
        const [former] = await inDatabase(
          servers.primary,
          copies![0]!.database,
          undefined,
          (session) =>
            session.run(
              `select to_regclass(${quoteLiteral(`${quoteIdent(schema)}.${quoteIdent(table)}`)})::oid`,
            ),
        );
        if (former) inDoubt.set(oid, { oid: Number(former), since: null });
      }
      const open: Source['open'] = async () =>
        copies
          ? { before: copies[0]!, after: copies[1]! }
          : { before: await openCopy(servers.copy, mistake, QUIET.signal), after: null };
      sources.push({ mistake, parents: inDoubt, open });
    }
    return bringBack(servers.primary, sources, {
      ...QUIET,
      mistakes,
      bin,
      trusted: [],
      withInserted,
      ...options,
    });
  }

  merge(
    mistakes: Mistake | Mistake[],
    mode: MergeOptions['mode'] = 'all',
    options: Partial<MergeOptions> = {},
  ): Promise<Merged> {
    return mergeRows(this.#scenes.servers.primary, [mistakes].flat(), {
      ...QUIET,
      mode,
      trusted: [],
      ...options,
    });
  }
}
