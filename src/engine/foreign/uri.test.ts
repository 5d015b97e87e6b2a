import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { candidatesOf, parseConnectionString, passwordIn } from './uri.ts';

let home: string;
beforeAll(async () => {
  home = await mkdtemp(join(tmpdir(), 'pgorbit-uri-'));
  await writeFile(join(home, '.pgpass'), 'db2:*:*:me:second\n*:*:*:me:first\n', { mode: 0o600 });
  await writeFile(join(home, 'open'), '*:*:*:*:open\n');
  await chmod(join(home, 'open'), 0o644);
  await writeFile(join(home, 'ca.crt'), 'CA');
});
afterAll(() => rm(home, { recursive: true, force: true }));

const candidates = (text: string, env = {}, warn: (text: string) => void = () => {}) =>
  candidatesOf(text, { env: { HOME: home, ...env }, cwd: home, warn });

test.each([
  ['postgresql://', {}],
  ['postgres://u:p@h:1/d', { user: 'u', password: 'p', host: 'h', port: '1', dbname: 'd' }],
  ['postgresql://a%40b:p%2F:?#+@h', { user: 'a@b', password: 'p/:?#+', host: 'h' }],
  ['postgresql://[::1]:5433,b/d%20b', { host: '::1,b', port: '5433,', dbname: 'd b' }],
  ['postgresql://%2Frun%2Fpg', { host: '/run/pg' }],
  [
    'postgresql://h/d?host=/tmp&ssl=true&connect_timeout=3',
    { host: '/tmp', dbname: 'd', sslmode: 'require' },
  ],
  [String.raw`host = h password='a \' b' user=x\ y`, { host: 'h', password: "a ' b", user: 'x y' }],
])('reads %s', (text, parameters) => expect(parseConnectionString(text)).toEqual(parameters));

test.each([
  ['', /neither a URI/],
  ['mysql://u:hunter2@h', /neither a URI/],
  ["host=h password='hunter2", /neither a URI/],
  ['postgresql://u:hunter2%zz@h', /valid code/],
  ['postgresql://u:hunter2@x@h', /invalid host/],
  ['postgresql://u:hunter2/x@h', /invalid host/],
  ['postgresql://h?hunter2', /name=value/],
  ['postgresql://h?channel_binding=require', /channel_binding/],
  ['postgresql://h:70000', /invalid port/],
  ['host=a,b,c port=1,2', /3 hosts, but 2 ports/],
  ['postgresql://h?sslmode=on', /invalid sslmode/],
  ['postgresql://h?sslmode=verify-full', /no authority/],
  ['postgresql://h?sslrootcert=absent', /cannot be read/],
  ['postgresql://h?sslrootcert=system&sslmode=require', /sslrootcert=system/],
  ['postgresql://h?sslcert=ca.crt', /without a key/],
])('refuses %j without repeating a password', async (text, message) => {
  const error = (await candidates(text).catch((thrown: unknown) => thrown)) as Error;
  expect(error).toMatchObject({ code: 'usage', message: expect.stringMatching(message) });
  expect(error.message).not.toContain('hunter2');
});

test.each([
  ['', [{ mode: 'require' }, null]],
  ['sslmode=allow', [null, { mode: 'require' }]],
  ['sslmode=disable&sslrootcert=absent', [null]],
  ['sslmode=require&sslrootcert=ca.crt', [{ mode: 'verify-ca', ca: 'CA' }]],
  ['sslrootcert=system', [{ mode: 'verify-full' }]],
  ['sslmode=require&host=/tmp', [null]],
])('with %j, tries these kinds of TLS', async (query, ways) => {
  const [host] = await candidates(`postgresql://me@h/d?${query}`);
  expect(host!.map(({ tls }) => tls)).toEqual(ways);
});

test('takes the password from the URI, the environment or the file, in this order', async () => {
  const passwords = async (...args: Parameters<typeof candidates>) =>
    (await candidates(...args)).map(([first]) => first!.password);
  expect(await passwords('postgresql://me:given@db1', { PGPASSWORD: 'env' })).toEqual(['given']);
  expect(await passwords('postgresql://me@db1', { PGPASSWORD: 'env' })).toEqual(['env']);
  expect(await passwords('postgresql://db1,db2', { PGUSER: 'me' })).toEqual(['first', 'second']);
  const warnings: string[] = [];
  const warn = (text: string): void => void warnings.push(text);
  expect(await passwords('postgresql://me@db1', { PGPASSFILE: 'open' }, warn)).toEqual(['']);
  expect(warnings).toEqual([expect.stringContaining('others may read it')]);
});

test('reads the escapes, comments and wildcards of a password file', () => {
  const file = String.raw`#h:1:d:u:comment
\*:1:d:u:star
\:\:1:1:d:u:a\:b\\
localhost:*:*:u:socket`;
  const of = (host: string): string =>
    passwordIn(file, { host, port: 1, database: 'd', user: 'u' });
  expect(['#h', 'h', '::1', '/var/run/postgresql'].map(of)).toEqual(['', '', 'a:b\\', 'socket']);
});
