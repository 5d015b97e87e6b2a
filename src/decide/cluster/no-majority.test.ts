import { expect, it } from 'vitest';
import { parseManifest } from '../../control/change/manifest.ts';
import { nextStepWithoutLeader } from './no-majority.ts';

const text = `cluster: c
hosts: { h1: 10.0.0.1, h2: 10.0.0.2, h3: 10.0.0.3 }
groups:
  main:
    storage: local
    members: { n1: { host: h1, role: primary }, n2: { host: h2 }, n3: { host: h3, role: logger } }
`;
const { spec } = parseManifest({ text, shown: 'it', source: null, baseDir: '/' });

it.each([
  ['h2', 'h2', /^h1, h3 do not answer.*promote n2 --as NAME --force --take-over` on h2/],
  ['', 'h1', /^h2, h3 do not answer.*promote n1 .* on h1/],
  ['h3', 'h3', /^h1, h2 do not answer.*restore --manifest/],
  ['h2', '', /^`pgorbit up`.*h1, h3 do not answer.*promote n2/],
  ['h2', 'h1', /^`pgorbit up`.*h3 does not answer.*majority$/],
  ['h1 h2 h3', 'h1', /^`pgorbit up` starts the agents of this machine$/],
  ['h1', 'h1 h2 h3', /^look at the agents' disks/],
])('advises the machine of "%s" when "%s" answer', (here, answering, advice) => {
  const hosts = ['h1', 'h2', 'h3'].map((host) => ({
    host,
    isHere: here.includes(host),
    answers: answering.includes(host),
  }));
  expect(nextStepWithoutLeader(spec, spec.groups['main']!, hosts)).toMatch(advice);
});
