/** Every name that programs could rely on in a release still exists. */
import { expect, test } from 'vitest';
import { CHINESE_TITLES } from '../../src/console/page/views/events/titles.ts';
import type { Operation } from '../../src/model/record.ts';
import { ROOT } from '../support/built.ts';
import { apiFields, commands, errorCodes, manifestKeys } from './from-files.ts';
import { views } from './from-servers.ts';
import { namesInTypes, UNTYPED } from './from-types.ts';
import { missing, type Name } from './surface.ts';

/** The compiler takes seconds for these. */
let inTypes: Name[] | undefined;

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
  const names = (inTypes ??= namesInTypes(ROOT));
  expect.soft(names.filter(([, name]) => name === UNTYPED)).toEqual([]);
  expect.soft(missing('json', names)).toEqual([]);
  expect.soft(missing('route', names)).toEqual([]);
  expect
    .soft(missing('event', names))
    .toEqual(['event: leaving', 'event: member-rebuild', 'event: site-taken-back']);
});

test('the console has a Chinese title for every kind of event', () => {
  const operations: Record<Operation['kind'], 0> = {
    switchover: 0,
    promote: 0,
    restart: 0,
    reclone: 0,
  };
  const kinds = [
    // The code of a member's problem is the kind of its event.
    ...(inTypes ??= namesInTypes(ROOT)).flatMap(([place, name]) =>
      place === 'event' || place === 'problem' ? name : [],
    ),
    ...Object.keys(operations).flatMap((kind) => [`${kind}-done`, `${kind}-failed`]),
  ];
  expect(kinds).toEqual(
    expect.arrayContaining(['promoted', 'disk-full', 'storage-silent', 'replay-paused']),
  );
  expect(kinds.filter((kind) => !Object.hasOwn(CHINESE_TITLES, kind))).toEqual([]);
});

test('views and their columns', async () => {
  expect(missing('view', await views(ROOT))).toEqual([]);
});
