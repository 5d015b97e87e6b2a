/** What the tests of major upgrades put into a database, and how they compare it afterwards. */
import { join } from 'node:path';
import { fullBuild } from '../../src/engine/testing/full-builds.ts';
import type { Ended } from './program.ts';

export const OLD_BIN = fullBuild(15) ?? '';
export const NEW_BIN = fullBuild(18) ?? '';
export const UPGRADE = ['upgrade', '--major', '18', '--bin', NEW_BIN];

/** Among them are the kinds of data that a replica lacks, or that logical replication would lose. */
export const SAMPLE = `create schema shop;
  create extension amcheck;
  create type shop.mood as enum ('sad', 'glad');
  create table shop.orders (id serial primary key, note text collate "C" unique, mood shop.mood, doc jsonb);
  insert into shop.orders (note, mood, doc)
    select md5(i::text), 'glad', jsonb_build_object('n', repeat(md5(i::text), i % 300))
    from generate_series(1, 3000) i;
  delete from shop.orders where id % 7 = 0;
  create table shop.parts (n int primary key) partition by range (n);
  create table shop.low partition of shop.parts default;
  insert into shop.parts select generate_series(1, 500);
  create unlogged table shop.cache as select generate_series(1, 500) as n;
  create index on shop.cache using gist (point(n, n));
  create materialized view shop.totals as select count(*) from shop.orders;
  select lo_from_bytea(4711, 'a large object');`;

/** Runs a program where it can reach the cluster. */
type Runner = (command: string[]) => Promise<Ended>;

async function output(run: Runner, program: string, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await run([join(NEW_BIN, program), ...args]);
  if (code !== 0) throw new Error(`${program} ended with ${code}: ${stderr}${stdout}`);
  return stdout;
}

/**
 * The dump of the sample, by the same program for both versions. Comments are left out, and so is an
 * option that only some releases give to every column (engine/upgrade/catalogs.ts).
 */
export async function dumpOf(run: Runner, uri: string): Promise<string> {
  const dump = await output(run, 'pg_dump', '--schema=shop', '--large-objects', uri);
  return dump
    .replaceAll(/^(--|\\(un)?restrict |.*\(pg_attver=).*\n/gm, '')
    .replaceAll(/\n+/g, '\n');
}

/** Throws if amcheck finds a fault in the database. */
export const amcheck = (run: Runner, uri: string): Promise<string> =>
  output(run, 'pg_amcheck', '--heapallindexed', uri);
