import { expect, test } from 'vitest';
import { judgeMemory } from '../common/checks/memory.ts';
import { judgeSizing } from '../control/machine/diagnose-memory.ts';
import { compareSpecs } from '../decide/cluster/compare.ts';
import { logSettings } from '../engine/settings.ts';
import type { StatusDocument } from '../model/api.ts';
import type { ClusterSpec } from '../model/spec.ts';
import { diffSpecs, formatChanges } from './diff.ts';
import { setGroupKey } from './edit.ts';
import { formatErrors } from './format.ts';
import { loadManifest } from './load.ts';
import { deriveSettings, sharingOf, withWalDisk } from './sizing.ts';

const GB = 1024 ** 3;
const manifest = (key = '', more = ''): string => `cluster: c
hosts: { h1: 10.0.0.1, h2: 10.0.0.2, h3: 10.0.0.1 }
groups:
  main:
    storage: local
    ${key}
    members:
      n1: { host: h1, role: primary }
${more}
`;
function load(text: string): ClusterSpec {
  const loaded = loadManifest(text, { file: 'm', baseDir: '/' });
  if (!loaded.ok) throw new Error(formatErrors(loaded.errors, text));
  return loaded.spec;
}
const spec = (key?: string, more?: string): ClusterSpec => load(manifest(key, more));
const second = (host: string, role = 'replica'): string =>
  `      n2: { host: ${host}, role: ${role} }`;
const derived = (of: ClusterSpec, memory = 24 * GB): string[] =>
  deriveSettings(of.groups['main']!, sharingOf(of, 'h1'), {
    memory,
    disk: { bytes: 640 * GB, servers: 1 },
  }).map(({ name, value, reason }) => `${name} ${value}: ${reason}`);
const AUTO = 'memory: auto';

test('`memory` derives settings, which a slightly different total does not change', () => {
  expect(derived(spec())).toEqual([]);
  for (const total of [23.9 * GB, 24.1 * GB])
    expect(derived(spec(AUTO), total)).toEqual([
      'shared_buffers 6GB: 25% of 24GB of memory',
      'effective_cache_size 18GB: 75% of 24GB of memory',
      'maintenance_work_mem 1228MB: 5% of 24GB of memory',
      'work_mem 24MB: 10% of 24GB of memory / 100 connections',
      'max_wal_size 16GB: 5% of 640GB of disk, but at most 16GB',
      'max_slot_wal_keep_size 128GB: 20% of 640GB of disk',
    ]);
});

const other = (size: string): string =>
  `  other: { storage: local, memory: ${size}, members: { o1: { host: h3, role: primary } } }`;
test.each([
  [AUTO, second('h2'), '6GB: 25% of 24GB of memory'],
  [AUTO, second('h3', 'logger'), '6GB: 25% of 24GB of memory'],
  [AUTO, second('h3'), '3GB: 25% of 24GB of memory / 2 members'],
  [AUTO, other('8GB'), '4GB: 25% of (24GB of memory - 8GB)'],
  [AUTO, other('24GB'), '32MB: 25% of 128MB, the least memory for a member'],
  ['memory: 8GB', second('h3'), '2GB: 25% of memory: 8GB'],
  ['memory: 1TB', '', '6GB: 25% of 24GB of memory, which is all that the machine has'],
])('%s beside %s', (key, more, buffers) => {
  expect(derived(spec(key, more))[0]).toBe(`shared_buffers ${buffers}`);
});

test('sizes that exceed the machine are refused', () => {
  const group = spec('memory: 16GB').groups['main']!;
  const facts = { memory: 15.5 * GB, devShm: GB };
  expect(judgeMemory([{ group, count: 1 }], facts)).toBeNull();
  expect(judgeMemory([{ group, count: 2 }], facts)?.message).toContain('32768 MB together');
});

test.each([
  ['memory: 16', '`auto`, or a size'],
  ['memory: 16MB', 'at least 128MB'],
  ['logs: json', 'jsonlog'],
  ['logs: { keep_files: 0 }', 'from 1 to 1000'],
  ['logs: { file_size: 1kB }', 'from 1MB to 1GB'],
])('%s is refused', (key, words) => {
  expect(() => spec(key)).toThrow(words);
});

test('the plan says what restarts the members', () => {
  const plan = (from: string, to: string, more?: string): string =>
    formatChanges(diffSpecs(spec(from), spec(to, more)));
  expect(plan('', AUTO)).toContain('memory none → auto (restart)');
  expect(plan(AUTO, AUTO, second('h3'))).toContain('all of h1 / 2 members (restart)');
  expect(plan(AUTO, AUTO, second('h2'))).not.toContain('restart');
  expect(plan('', 'logs: jsonlog')).toContain('stderr → jsonlog (restart)');
  expect(plan('logs: csvlog', 'logs: jsonlog')).toContain('(reload)');
  expect(plan('', 'logs: syslog')).toContain('(reload)');
});

test.each([AUTO, 'logs: syslog', 'logs: {}'])('%s waits until all agents know it', (key) => {
  const status = { groups: [], agents: [{ host: 'h2', release: '0.3.0' }] };
  expect(() => compareSpecs(spec(), spec(key), status as unknown as StatusDocument)).toThrow(
    'h2 runs 0.3.0',
  );
});

test.each([
  ['', 'memory', 'auto', AUTO],
  [AUTO, 'memory', null, ''],
  ['', 'logs', 'csvlog', 'logs: csvlog'],
  ['logs: csvlog', 'logs.format', 'syslog', 'logs: syslog'],
  ['logs: csvlog', 'logs.keep_files', '3', 'logs: { format: csvlog, keep_files: 3 }'],
  ['logs: { keep_files: 3 }', 'logs', 'csvlog', 'logs: { format: csvlog, keep_files: 3 }'],
  ['logs:\n      keep_files: 3', 'logs.keep_files', null, 'logs: {}'],
  ['logs:\n      keep_files: 3', 'logs', null, ''],
])('in %j, set %s=%s', (before, name, value, after) => {
  expect(load(setGroupKey(manifest(before), 'main', name, value))).toEqual(spec(after));
});

test('syslog is written beside the plain log, without a collector', () => {
  expect(logSettings('syslog', 'n1')).toEqual({
    log_destination: 'stderr,syslog',
    syslog_ident: 'postgres-n1',
  });
});

test('doctor suggests `memory` to a group that nobody has sized', () => {
  expect(judgeSizing(24 * GB, '', [spec()]).mend).toContain(AUTO);
  const sized = [spec(AUTO), spec('settings: { shared_buffers: 1GB }')];
  expect(judgeSizing(24 * GB, '', sized).state).toBe('ok');
});

test('without `memory`, only a small disk lowers the limits of WAL', () => {
  const sharing = sharingOf(spec(), 'h1');
  const ofData = (bytes: number, settings = {}) =>
    deriveSettings({ settings }, sharing, { memory: GB, disk: { bytes, servers: 1 } });
  const ofWal = (bytes: number, memory?: number) =>
    withWalDisk(ofData(5 * GB), { settings: {}, ...(memory && { memory }) }, { bytes, servers: 1 });
  const values = (limits: { value: string }[]) => limits.map(({ value }) => value);
  expect(values(ofData(5 * GB))).toEqual(['256MB', '1GB']);
  expect(values(ofData(5 * GB, { max_wal_size: '2GB' }))).toEqual(['1GB']);
  expect(ofData(10 * GB)).toEqual([]);
  expect(values(ofWal(10 * GB))).toEqual(['512MB', '2GB']);
  expect(ofWal(40 * GB)).toEqual([]);
  expect(values(ofWal(40 * GB, GB))).toEqual(['2GB', '8GB']);
});
