import { expect, it } from 'vitest';
import type { StatusDocument } from '../../model/api.ts';
import { reason, type Reason } from '../../model/health.ts';
import { runbooksFor } from './runbooks.ts';

const LOST = reason('agent-silent', 'h3', { cause: '' });
const DOWN = reason('primary-failed', 'n1', { detail: 'it has crashed' });

/** n1 is the primary. */
it.each<[Reason[], Record<string, string>, string[]]>([
  [[DOWN], { n2: 'disk-low info' }, ['no-writes', 'one-machine-is-lost', 'a-full-disk']],
  [[DOWN], { n2: 'disk-full warning' }, ['a-full-disk', 'no-writes', 'one-machine-is-lost']],
  [
    [],
    { n1: 'clients-refused warning', n2: 'disk-full warning' },
    ['too-many-connections', 'a-full-disk', 'one-machine-is-lost'],
  ],
])('orders the runbooks for a lost host with %j and %j', (reasons, problems, expected) => {
  const members = Object.entries(problems).map(([name, problem]) => {
    const [code, level] = problem.split(' ');
    return { name, problems: [{ code, level }] };
  });
  const state = reasons.length > 0 ? 'down' : 'degraded';
  const status = {
    agents: [],
    reasons: [LOST],
    groups: [{ state, primary: 'n1', reasons, members }],
  };
  const links = runbooksFor(status as unknown as StatusDocument);
  expect(links.map((link) => link.split('#')[1])).toEqual(expected);
});

it.each([
  ['h1', 'a-link-is-broken'],
  ['h3', 'a-member-does-not-run'],
])('with the primary on h1, and the link from h2 to %s cut, begins with %s', (other, first) => {
  const members = [{ name: 'n1', host: 'h1', problems: [] }];
  const reasons = [{ code: 'member-not-streaming', severity: 'degraded' }];
  const status = {
    agents: [],
    reasons: [reason('link-cut', 'h2', { other, via: 'h4' })],
    groups: [{ state: 'degraded', primary: 'n1', reasons, members }],
  };
  expect(runbooksFor(status as unknown as StatusDocument)[0]).toContain(first);
});
