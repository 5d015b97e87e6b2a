import { expect, it } from 'vitest';
import { releaseOf, withReleases } from './releases.ts';

const at = { address: '127.0.0.1', port: 7400 };
const agents = { h1: { ...at, release: '0.2.0' }, h2: { ...at, release: '0.2.0' }, h3: at };
const from = (host: string, release: string) => new Map([[host, { release }]]);

it('records the reported releases, and writes nothing if they are known', () => {
  expect(withReleases(agents, from('h1', '0.2.0'))).toBe(agents);
  expect(withReleases(agents, from('h3', '0.1.0'))).toEqual({
    ...agents,
    h3: { ...at, release: '0.1.0' },
  });
});

it('knows the release of a host that is down, unless another host has gone back', () => {
  const connected = new Set(['h1']);
  expect(releaseOf('h2', { agents, reported: from('h1', '0.2.0'), connected })).toBe('0.2.0');
  expect(releaseOf('h3', { agents, reported: from('h1', '0.2.0'), connected })).toBeNull();
  expect(releaseOf('h2', { agents, reported: from('h1', '0.1.0'), connected })).toBeNull();
});

it('does not go by the record for an agent that is connected and has not reported yet', () => {
  expect(releaseOf('h2', { agents, reported: new Map(), connected: new Set(['h2']) })).toBeNull();
});
