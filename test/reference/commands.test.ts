/** docs/cli.md has every command, option and environment variable. `npm run pin` updates its tables. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { DOCUMENT } from '../../src/backup/s3/source.ts';
import { ROOT } from '../support/built.ts';
import { allCommands, BLOCK, blocksOf, nameOf, withBlocks } from './command-tables.ts';
import { sectionsOf, textOf } from './pages.ts';

const PAGE = 'docs/cli.md';
const page = textOf(PAGE);
const commands = await allCommands();
const blocks = blocksOf(commands);

/** The command of a heading such as "`pgorbit host add NAME ADDRESS`". */
const commandIn = (heading: string): string | undefined =>
  /^`pgorbit((?: [a-z][a-z-]*)+)/.exec(heading)?.[1]!.trim();

it('has the tables of the present help texts; `npm run pin` updates them', async () => {
  await expect(withBlocks(page, blocks)).toMatchFileSnapshot(join(ROOT, PAGE));
});

it('has the markers of every table once', () => {
  const marked = [...page.matchAll(BLOCK)].map(([, name]) => name);
  const wanted = [...blocks].flatMap(([name, text]) => (text || marked.includes(name) ? name : []));
  expect(marked.sort()).toEqual(wanted.sort());
});

it('has a heading for every command, and for no other', () => {
  const headed = new Set([...sectionsOf(page).keys()].flatMap((one) => commandIn(one) ?? []));
  const names = new Set(['help', ...commands.map(nameOf)]);
  // A command that only holds subcommands has not even the common options.
  const runnable = commands.filter(({ options }) => options.length > 0).map(nameOf);
  expect(runnable).toContain('host admin-token');
  expect(runnable.filter((name) => !headed.has(name))).toEqual([]);
  expect([...headed].filter((name) => !names.has(name))).toEqual([]);
});

it('has each table below the heading of its command', () => {
  const misplaced = [...sectionsOf(page)].flatMap(([heading, text]) =>
    [...text.matchAll(BLOCK)]
      .map(([, name]) => name)
      .filter((name) => commands.some((one) => nameOf(one) === name))
      .filter((name) => name !== commandIn(heading)),
  );
  expect(misplaced).toEqual([]);
});

it('has every default in its column, and not in the middle of a help text', () => {
  const rows = [...blocks.values()].flatMap((text) => text.split('\n'));
  expect(rows.filter((row) => /\((the )?default[:)]/.test(row))).toEqual([]);
});

/** Earlier releases have read these. */
const IGNORED = ['PGORBIT_TRANSPORT'];

it('has every environment variable of pgorbit, and no other', () => {
  const variablesIn = (text: string): string[] => text.match(/\bPGORBIT_[A-Z\d_]*[A-Z\d]\b/g) ?? [];
  const sources = readdirSync(join(ROOT, 'src'), { recursive: true, encoding: 'utf8' })
    .filter((file) => /\.(ts|sh)$/.test(file) && !/\.test\.ts$|(^|\/)testing\//.test(file))
    .map((file) => textOf(join('src', file)));
  const constants = new Set(sources.flatMap((text) => text.match(/(?<=const )PGORBIT_\w+/g) ?? []));
  const ofS3 = DOCUMENT.keyof().options.map(
    (key) => `PGORBIT_S3_${key.replaceAll(/[A-Z]/g, '_$&').toUpperCase()}`,
  );
  const used = [...sources, textOf('bin/pgorbit')]
    .flatMap(variablesIn)
    .filter((name) => !constants.has(name));
  expect(new Set(variablesIn(sectionsOf(page).get('Environment variables')!))).toEqual(
    new Set([...used, ...ofS3, ...IGNORED]),
  );
});
