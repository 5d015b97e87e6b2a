/** Every name that programs could rely on in a release still exists. */
import { expect, test } from 'vitest';
import { TITLES } from '../../src/console/page/views/events/titles.ts';
import { OTHER_KINDS, PROBLEM_CODES } from '../../src/system/event-kinds.ts';
import { ROOT } from '../support/built.ts';
import { apiFields, commands, errorCodes, manifestKeys } from './from-files.ts';
import { views } from './from-servers.ts';
import { namesInTypes, UNTYPED } from './from-types.ts';
import { missing } from './surface.ts';

test('commands and their options', async () => {
  expect(missing('command', await commands(ROOT))).toEqual([]);
});

test('error codes, with their exit codes', async () => {
  expect(missing('error', await errorCodes(ROOT))).toEqual([]);
});

test('keys and keywords of the manifest', () => {
  expect(missing('manifest', manifestKeys(ROOT))).toEqual([]);
});

test('fields of the API', () => {
  expect(missing('api', apiFields(ROOT))).toEqual([]);
});

test('fields of --json, routes, and event kinds except the three that were renamed', () => {
  const names = namesInTypes(ROOT);
  expect.soft(names.filter(([, name]) => name === UNTYPED)).toEqual([]);
  expect.soft(missing('json', names)).toEqual([]);
  expect.soft(missing('route', names)).toEqual([]);
  expect
    .soft(missing('event', names))
    .toEqual(['event: leaving', 'event: member-rebuild', 'event: site-taken-back']);
});

test('the console has a Chinese title for every kind of event', () => {
  const kinds = [...PROBLEM_CODES, ...OTHER_KINDS];
  expect(kinds).toEqual(
    expect.arrayContaining(['promoted', 'disk-full', 'storage-silent', 'replay-paused']),
  );
  expect(kinds.filter((kind) => !Object.hasOwn(TITLES, kind))).toEqual([]);
});

test('views and their columns', async () => {
  expect(missing('view', await views(ROOT))).toEqual([]);
});
