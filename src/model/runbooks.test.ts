import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { ALERTS } from '../monitoring/metrics/testing/shipped.ts';
import { REASONS } from './health.ts';
import { RUNBOOK_PAGE, RUNBOOKS, runbooksOf } from './runbooks.ts';

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
const anchors = [...read(RUNBOOK_PAGE).matchAll(/^## (.*)/gm)].map(([, title]) =>
  title!.toLowerCase().replaceAll(' ', '-'),
);

/** The codes in the first column of the tables between two headings. */
const codesIn = (path: string, from: string, to: string) =>
  [
    ...read(path)
      .split(from)[1]!
      .split(to)[0]!
      .matchAll(/^\| (`.*?`) \|/gm),
  ].flatMap(([, cell]) => cell!.match(/[a-z-]+/g)!);

test('the page has a section for each runbook, and no code has two', () => {
  expect(anchors).toEqual(expect.arrayContaining(Object.keys(RUNBOOKS)));
  const codes = [...Object.values(RUNBOOKS).flat(), ...Object.keys(REASONS)];
  expect(new Set(codes).size).toBe(codes.length);
});

test.each(ALERTS)('$alert links to a section', ({ annotations }) => {
  expect(anchors).toContain(annotations['runbook_url']?.split(`/${RUNBOOK_PAGE}#`)[1]);
});

test('each notification and each warning about a member has a runbook', () => {
  const codes = [
    ...codesIn('docs/reference/notifications.md', '## What is sent', '## Formats'),
    ...codesIn('docs/settings.md', '## What `pgorbit status` reports', 'the level `info`:'),
  ];
  expect(codes).toEqual(expect.arrayContaining(['failover', 'replay-paused']));
  expect(codes.filter((code) => runbooksOf([code]).length === 0)).toEqual([]);
});

test('a cause comes before its consequence', () => {
  expect(runbooksOf(['no-quorum', 'paused', 'disk-full'])).toEqual([
    'docs/troubleshooting.md#a-full-disk',
    'docs/troubleshooting.md#no-writes',
  ]);
});
