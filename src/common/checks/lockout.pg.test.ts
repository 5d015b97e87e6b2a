import { beforeAll, expect, test } from 'vitest';
import { stringify } from 'yaml';
import { listEngines, type Engine } from '../../engine/find.ts';
import { loadManifest } from '../../manifest/load.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { refuseLockouts } from './lockout.ts';
import { chmod, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { testEngines } from '../../engine/testing/scratch.ts';

let engine: Engine;
let embedded: Engine;
beforeAll(async () => {
  const home = await mkdtemp(join(tmpdir(), 'pgorbit-test-'));
  await chmod(home, 0o755);
  engine = (await testEngines(home)).find(({ major }) => major === 18)!;
  embedded = (await listEngines(home)).find(({ source }) => source === 'embedded')!;
  return () => rm(home, { recursive: true });
});

function specOf(group: object): ClusterSpec {
  const main = { storage: 'local', members: { n1: 'primary' }, ...group };
  const text = stringify({ cluster: 'shop', hosts: { h1: '127.0.0.1' }, groups: { main } });
  const loaded = loadManifest(text, { file: 'shop.yaml', baseDir: '/' });
  if (!loaded.ok) throw new Error(loaded.errors[0]!.message);
  return loaded.spec;
}
const change = (before: object, after: object): Promise<void> =>
  refuseLockouts(engine, ['h1'], specOf(before), specOf(after));
const LIBRARY = { session_preload_libraries: 'auto_explain' };

test.each([
  [{ session_preload_libraries: 'auto_explian' }, 'auto_explian'],
  [{ local_preload_libraries: 'auto_explain' }, 'plugins/auto_explain'],
  [{ ...LIBRARY, dynamic_library_path: '/nowhere' }, 'auto_explain'],
  [{ client_encoding: 'MULE_INTERNAL' }, 'conversion'],
  [{ ssl_max_protocol_version: 'TLSv1.2', ssl_ciphers: 'AES256-SHA' }, 'handshake'],
  [{ ssl_cert_file: '/nowhere' }, '/nowhere'],
  [{ idle_session_timeout: 60 }, 'milliseconds'],
  [{ post_auth_delay: '1min' }, 'time out'],
  [{ unix_socket_permissions: '0077' }, 'socket'],
  [{ superuser_reserved_connections: 99 }, 'reserved'],
])('refuses %j', async (settings, why) => {
  await expect(change({ settings: LIBRARY }, { settings })).rejects.toMatchObject({
    code: 'setting-refused',
    message: expect.stringContaining(why),
  });
});

test('refuses the setting of one role', async () => {
  const roles = { app: { settings: { session_preload_libraries: 'typo' } } };
  await expect(change({}, { roles })).rejects.toThrow('would lock out role app');
});

test('accepts values that work, and those that are in force', async () => {
  const settings = { ...LIBRARY, ssl_min_protocol_version: 'TLSv1.3', statement_timeout: '5s' };
  await expect(change({}, { settings })).resolves.toBeUndefined();
  const broken = { session_preload_libraries: 'typo' };
  await expect(
    change({ settings: broken }, { settings: { ...broken, jit: 'off' } }),
  ).resolves.toBeUndefined();
});

test('refuses a new rule whose method the build lacks', async () => {
  const check = (before: object, after: object) =>
    refuseLockouts(embedded, ['h1'], specOf(before), specOf(after));
  const pam = { pg_hba: ['host all app 10.0.0.0/8 pam pamservice=postgresql'] };
  await expect(check({}, pam)).rejects.toMatchObject({
    code: 'setting-refused',
    message: expect.stringContaining('the method pam'),
  });
  await expect(check(pam, pam)).resolves.toBeUndefined();
  await expect(check({}, { pg_hba: ['host all app pam md5'] })).resolves.toBeUndefined();
});
