import { expect, it } from 'vitest';
import type { ClusterSpec } from '../model/spec.ts';
import { diffSpecs, formatChanges } from './diff.ts';
import { formatErrors } from './format.ts';
import { loadManifest } from './load.ts';

const REST =
  'cluster: shop\nhosts: { h1: 127.0.0.1 }\ngroups: { main: { storage: local, members: { n1: primary } } }\n';

function load(notify: string): ClusterSpec | string {
  const text = `${REST}notify: ${notify}\n`;
  const loaded = loadManifest(text, { file: 'm.yaml', baseDir: '/etc' });
  return loaded.ok ? loaded.spec : formatErrors(loaded.errors, text);
}

it('reads the targets', () => {
  expect(
    load(`
  - { url: 'https://example.org/hush', heartbeat: 1min }
  - { url_file: bot, format: DingTalk, secret_file: /key, ca_file: ca.pem }`),
  ).toHaveProperty('notify', [
    { url: 'https://example.org/hush', format: 'json', heartbeatMs: 60_000 },
    { urlFile: '/etc/bot', secretFile: '/key', caFile: '/etc/ca.pem', format: 'dingtalk' },
  ]);
  for (const none of ['', '[]']) expect(load(none)).not.toHaveProperty('notify');
});

it.each([
  ['https://example.org/hush', 'a list of targets'],
  ['[https://example.org/hush]', 'a target such as'],
  ['[{ url: example.org/hush }]', 'begins with `https://`'],
  ['[{ url:https://example.org/hush }]', 'unknown key'],
  ["[{ url: 'https://example.org/hush }]", 'm.yaml:4'],
  ['[{ format: slack }]', 'has no URL'],
  ['[{ url: https://example.org/hush, url_file: a }]', 'has both'],
  ['[{ url: https://example.org/hush, format: slak }]', 'did you mean `slack`'],
  ['[{ url: https://example.org/hush, secret_file: a }]', 'have no signature'],
  ['[{ url: https://example.org/hush, heartbeat: 5 }]', 'a time with its unit'],
  ['[{ url: https://example.org/hush, program: /bin/sh }]', 'unknown key `program`'],
  ['[{ url_file: https://example.org/hush }]', '`url_file` has a URL'],
  ['[{ url_file: a }, { url_file: a }]', 'listed twice'],
  ['[{ url_file: a }, { url_file: a, ca_file: b }]', 'listed twice'],
  ['[{ url: http://example.org/hush, ca_file: a }]', 'uses no TLS'],
])('refuses %s without showing the URL', (notify, why) => {
  expect(load(notify)).toContain(why);
  expect(load(notify)).not.toContain('hush');
});

it('shows that a URL changes, but not the URL', () => {
  const [before, after] = ['hush1', 'hush2'].map(
    (path) => load(`[{ url: https://example.org/${path} }]`) as ClusterSpec,
  );
  expect(formatChanges(diffSpecs(before!, after!))).toBe(
    '~ cluster shop: notify json to a URL → json to a URL (another URL)\n',
  );
});
