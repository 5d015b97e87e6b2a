import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { expect, test } from 'vitest';
import { trustFromStart } from '../../common/identity/own-root.ts';
import { keepAuthorities } from '../../decide/cluster/authorities.ts';
import { nodeCertificate, routerAuthority } from '../../engine/node-certificate.ts';
import { remoteTlsOf, siteTlsOf } from '../../engine/server-tls.ts';
import { loadManifest } from '../../manifest/load.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { doubtAbout, judge } from './roots.ts';

const secrets = (password: string) => ({ agent: { user: '', password } });
/** The first two have the same subject, and no key identifiers. */
const [OLD, RENEWED] = [nodeCertificate(secrets('1')).cert, nodeCertificate(secrets('2')).cert];
const OTHER = routerAuthority(secrets('1')).cert;

/** @param presented for each server, the root of its certificate; null if it does not answer */
const judged = (known: string | undefined, reported: string[], presented: (string | null)[]) =>
  judge({
    known,
    reported,
    problem: undefined,
    isComplete: true,
    doubtsWith: async (roots) =>
      presented.flatMap((root) =>
        root !== null && roots.includes(root) ? [] : { why: 'doubt', isRefused: root !== null },
      ),
  });

test('of two roots with one subject, clients have the one that the servers need', async () => {
  expect(await judged(OLD, [RENEWED], [OLD, OLD])).toEqual({ roots: OLD });
  expect(await judged(OLD, [RENEWED], [RENEWED, RENEWED])).toEqual({ roots: RENEWED });
  expect(await judged(OLD, [RENEWED], [RENEWED, null])).toEqual({ roots: RENEWED });
  expect(await judged(OLD, [OTHER], [OLD, OTHER])).toEqual({ roots: `${OLD}${OTHER}` });
  for (const known of [OLD, undefined])
    expect(await judged(known, [OLD, RENEWED], [OLD, RENEWED])).toEqual({
      problem: expect.stringContaining('with the subject "CN=pgorbit node"'),
    });
});

test('a root that was issued again is taken once all hosts have it', async () => {
  const evidence = { known: OLD, reported: [RENEWED], problem: undefined, isComplete: true };
  const doubtsWith = async () => [];
  expect(await judge({ ...evidence, doubtsWith })).toEqual({ roots: RENEWED });
  expect(await judge({ ...evidence, doubtsWith, isComplete: false })).toEqual({ roots: OLD });
  expect(await judge({ ...evidence, doubtsWith, reported: [OLD, RENEWED] })).toMatchObject({
    roots: OLD,
  });
  expect(await judged(OLD, [RENEWED], [null])).toEqual({ roots: OLD });
});

test('a server that does not answer postpones the verification', async () => {
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const doubt = await doubtAbout({ name: 'n1', address: '127.0.0.1', port }, OLD);
  server.close();
  expect(doubt).toEqual({ why: 'n1 does not answer', isRefused: false });
  expect(await judged(undefined, [OLD], [OLD, null])).toEqual({ problem: 'doubt' });
  expect(await judged(undefined, [OLD], [OLD, OLD])).toEqual({ roots: OLD });
});

function specWith(file: string): ClusterSpec {
  const main = {
    storage: 'local',
    settings: { ssl_cert_file: file, ssl_key_file: '/key' },
    members: { n1: { host: 'h1', role: 'primary' } },
  };
  const text = JSON.stringify({ cluster: 'shop', hosts: { h1: '10.0.0.1' }, groups: { main } });
  const loaded = loadManifest(text, { file: 'shop.yaml', baseDir: '/' });
  if (!loaded.ok) throw new Error(loaded.errors[0]!.message);
  return loaded.spec;
}

function changed(before: ClusterSpec | null, file: string, ...roots: string[]): ClusterSpec {
  const after = specWith(file);
  const found = roots.map((root) => ({ group: 'main', root }));
  trustFromStart(before, after, [{ problems: [], notes: [], major: 18, roots: found }]);
  return keepAuthorities(before ?? undefined, after);
}

test('a new file is verified with the change that names it', () => {
  const tlsOf = ({ groups }: ClusterSpec) => remoteTlsOf(groups['main'], '');
  const first = changed(null, '/first', OLD);
  expect(tlsOf(first)).toEqual({ ca: OLD });
  expect(tlsOf(changed(first, '/second', OTHER))).toEqual({ ca: `${OTHER}${OLD}` });
  expect(tlsOf(changed(first, '/second', RENEWED))).toEqual({ ca: RENEWED });
  expect(tlsOf(changed(specWith('/first'), '/second', OTHER))).toEqual({
    rejectUnauthorized: false,
  });
  expect(() => changed(null, '/first', OLD, RENEWED)).toThrow("can't tell two root");
});

test('a new host is refused if its root clashes with one that stays in use', () => {
  const first = changed(null, '/first', OLD);
  expect(() => changed(first, '/first', RENEWED)).toThrow("can't tell two root");
  for (const root of [OLD, OTHER]) expect(() => changed(first, '/first', root)).not.toThrow();
});

test("the root of a proxy's certificate verifies no server", () => {
  const authorities = { '/router': OTHER, '/server': OLD };
  expect(remoteTlsOf({ settings: {}, authorities }, 'ca')).toEqual({ ca: 'ca' });
  const settings = { ssl_cert_file: '/server' };
  expect(remoteTlsOf({ settings, authorities }, '')).toEqual({ ca: OLD });
});

test('a site that names no roots is verified only with its authority', () => {
  const own = { settings: { ssl_cert_file: '/server' } };
  expect(siteTlsOf(own, 'ca', OLD)).toEqual({ ca: `ca${OLD}` });
  expect(siteTlsOf(own, 'ca', '')).toEqual({ ca: 'ca' });
  expect(siteTlsOf(own, 'ca', undefined)).toEqual({ rejectUnauthorized: false });
  expect(siteTlsOf({ settings: {} }, 'ca', undefined)).toEqual({ ca: 'ca' });
});
