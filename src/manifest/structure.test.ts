import { expect, it } from 'vitest';
import { stringify } from 'yaml';
import { loadManifest } from './load.ts';

type Tree = Record<string, unknown>;

/** A valid manifest, except that `key` has `value`. */
function manifestWith(key: string, value: unknown): string {
  const manifest: Tree = {
    cluster: 'shop',
    hosts: { h1: '127.0.0.1' },
    volumes: { main: './volume' },
    groups: { main: { volume: 'main', members: { n1: 'primary' } } },
  };
  const path = key.split('.');
  const parent = path.slice(0, -1).reduce((tree, step) => tree[step] as Tree, manifest);
  parent[path.at(-1)!] = value;
  return stringify(manifest);
}

const G = 'groups.main';
const TO = { to: '/backups' };
const daily = { ...TO, full: 'daily 02:30' };

it.each<[key: string, value: unknown, message: string, line: string]>([
  [`${G}.logs`, { format: 'json' }, '`format` cannot be "json"', 'format: json'],
  [`${G}.logs`, { file_size: 100 }, '`file_size` cannot be 100', 'file_size: 100'],
  [`${G}.logs`, { keep_files: 'ten' }, '`keep_files` cannot be "ten"', 'keep_files: ten'],
  [`${G}.logs`, { keep: 3 }, 'unknown key `keep` in `logs`', 'keep: 3'],
  [`${G}.logs`, 'json', '`logs` cannot be "json"', 'logs: json'],
  [`${G}.logs`, true, '`logs` cannot be true', 'logs: true'],
  [`${G}.logs`, ['csvlog'], '`logs` cannot be a list', 'logs:'],
  [`${G}.router`, { rw: 'x' }, '`rw` cannot be "x"', 'rw: x'],
  [`${G}.router`, { consistency: 1 }, '`consistency` cannot be 1', 'consistency: 1'],
  [`${G}.router`, { hosts: [1] }, 'entry 1 of `hosts` cannot be 1', '- 1'],
  [`${G}.router`, { roles: { a: { clients: 'x' } } }, '`clients` cannot be "x"', 'clients: x'],
  [`${G}.router`, 6432, '`router` cannot be 6432', 'router: 6432'],
  [`${G}.pgbouncer`, { mode: 'statement' }, '`mode` cannot be "statement"', 'mode: statement'],
  [`${G}.pgbouncer`, { settings: { a: {} } }, '`a` cannot be a mapping', 'a: {}'],
  [`${G}.archive`, { ...TO, source: 'x' }, '`source` cannot be "x"', 'source: x'],
  [`${G}.backup`, { ...TO, full: 3 }, '`full` cannot be 3', 'full: 3'],
  [`${G}.backup`, { ...daily, keep: { days: 'x' } }, '`days` cannot be "x"', 'days: x'],
  [`${G}.backup`, [daily, { to: '/b', source: 'x' }], '`source` cannot be "x"', 'source: x'],
  [`${G}.backup`, [daily, '/b'], 'entry 2 of `backup` cannot be "/b"', '- /b'],
  [`${G}.backup`, '/b', '`backup` cannot be "/b"', 'backup: /b'],
  [`${G}.backup`, { ...daily, verify: { schedule: 3 } }, '`schedule` cannot be 3', 'schedule: 3'],
  [
    `${G}.backup`,
    [{ ...daily, verify: { schedule: 'daily 04:00', sql: ['select 1', 2] } }],
    'entry 2 of `sql` cannot be 2',
    '- 2',
  ],
  [`${G}.memory`, 16, '`memory` cannot be 16', 'memory: 16'],
  [`${G}.memory`, { size: '1GB' }, '`memory` cannot be a mapping', 'memory:'],
  [`${G}.reclone_above`, 'x', '`reclone_above` cannot be "x"', 'reclone_above: x'],
  [`${G}.members.n2`, { port: 'x' }, '`port` cannot be "x"', 'port: x'],
  [`${G}.members.n2`, { role: 'boss' }, 'there is no role "boss"', 'role: boss'],
  [`${G}.members.n2`, { tags: { a: [] } }, '`a` cannot be a list', 'a: []'],
  ['notify', [{ url_file: '/u', format: 'x' }], '`format` cannot be "x"', 'format: x'],
  ['notify', [3], 'entry 1 of `notify` cannot be 3', '- 3'],
  ['notify', { url_file: '/u' }, '`notify` cannot be a mapping', 'notify:'],
  ['hosts.h1', { address: '127.0.0.1', port: 'x' }, '`port` cannot be "x"', 'port: x'],
  ['hosts.h1', { address: '127.0.0.1', zone: true }, '`zone` cannot be true', 'zone: true'],
  ['volumes.main', { path: '/v', driver: 'zfs' }, '`driver` cannot be "zfs"', 'driver: zfs'],
  ['volumes.main', { path: '/v', size: 10 }, '`size` cannot be 10', 'size: 10'],
])('%s: %j is reported where it is wrong', (key, value, message, line) => {
  const text = manifestWith(key, value);
  const loaded = loadManifest(text, { file: 'm.yaml', baseDir: '/srv' });
  const errors = loaded.ok ? [] : loaded.errors;
  expect(errors.map((one) => [one.message, text.split('\n')[one.line - 1]!.trim()])).toEqual([
    [message, line],
  ]);
});
