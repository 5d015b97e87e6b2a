import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { GROUP } from './defaults.ts';
import type { ClusterSpec } from '../model/spec.ts';
import { demoManifest } from './demo.ts';
import { formatErrors } from './format.ts';
import { loadManifest, type LoadOptions } from './load.ts';
import { notesOn } from './notes.ts';
import * as z from 'zod';
import { ManifestSchema } from './schema.ts';
import { memberSpec } from '../decide/group/testing/build.ts';

function load(text: string, options: Partial<LoadOptions> = {}): ClusterSpec {
  const loaded = loadManifest(text, { file: 'm.yaml', baseDir: '/srv/shop', ...options });
  if (!loaded.ok) throw new Error(loaded.errors.map((e) => `${e.line}: ${e.message}`).join('\n'));
  return loaded.spec;
}

function errorsIn(text: string) {
  const loaded = loadManifest(text, { file: 'm.yaml', baseDir: '/srv/shop' });
  return loaded.ok ? [] : loaded.errors;
}

const small = (members: string, group = ''): string =>
  `cluster: shop\nhosts: { h1: 127.0.0.1 }\nvolumes: { main: ./volume }\ngroups:\n  main: { volume: main, ${group} members: ${members} }\n`;

describe('a valid manifest', () => {
  it('has default values for everything that is omitted', () => {
    expect(load(small('{ n1: primary, n2: {} }'))).toEqual({
      cluster: 'shop',
      engine: { kind: 'postgres', version: null, bin: null },
      hosts: { h1: { name: 'h1', address: '127.0.0.1', port: null } },
      volumes: { main: { name: 'main', path: '/srv/shop/volume', driver: 'auto', size: null } },
      groups: {
        main: {
          ...GROUP,
          name: 'main',
          volume: 'main',
          settings: {},
          members: {
            n1: memberSpec('n1', { host: 'h1', role: 'primary', port: null }),
            n2: memberSpec('n2', { host: 'h1', role: 'replica', port: null }),
          },
        },
      },
    });
  });

  it('can specify everything explicitly', () => {
    const spec = load(`
cluster: shop
engine: { kind: postgres, version: 17, bin: ../pg/bin }
hosts: { h1: { address: db1.example.org, port: 7001 }, h2: { address: "::1" } }
volumes: { main: { path: /mnt/shop, driver: btrfs, size: 1.5 GB } }
groups:
  main:
    storage: shared
    volume: main
    commit: async
    failover: automatic
    reclone_above: 12.5%
    checkpoint: spread
    members: { n1: { host: h1, role: primary, port: 5432 }, n2: { host: h2, role: replica, port: 5432 } }
`);
    expect(spec.engine).toEqual({ kind: 'postgres', version: 17, bin: '/srv/pg/bin' });
    expect(spec.hosts['h1']).toEqual({ name: 'h1', address: 'db1.example.org', port: 7001 });
    expect(spec.volumes['main']).toEqual({
      name: 'main',
      path: '/mnt/shop',
      driver: 'btrfs',
      size: 1.5 * 1024 ** 3,
    });
    expect(spec.groups['main']).toMatchObject({
      failover: 'automatic',
      recloneAbove: 0.125,
      checkpoint: 'spread',
    });
    expect(spec.groups['main']?.members['n2']?.port).toBe(5432);
  });

  it('may use the terms of PolarDB for roles, in upper or lower case', () => {
    const members =
      '{ a: RW, b: ro, c: Follower, d: slave, e: LEARNER, f: DataMax, g: witness, h: standby, i: logger }';
    const roles = Object.values(load(small(members)).groups['main']!.members).map((m) => m.role);
    expect(roles).toEqual([
      'primary',
      'replica',
      'replica',
      'replica',
      'standby',
      'logger',
      'logger',
      'standby',
      'logger',
    ]);
    for (const word of ['leader', 'Master'])
      expect(load(small(`{ a: ${word} }`)).groups['main']?.members['a']?.role).toBe('primary');
  });

  it('can combine every kind of storage with every kind of commit', () => {
    for (const storage of ['shared', 'local']) {
      for (const commit of ['async', 'quorum']) {
        const text = small(
          '{ n1: primary, n2: logger }',
          `storage: ${storage}, commit: ${commit},`,
        ).replace(storage === 'local' ? 'volume: main, ' : '\0', '');
        expect(load(text).groups['main']).toMatchObject({ storage, commit });
      }
    }
  });

  it('can configure a group with local storage', () => {
    const spec = load(`
cluster: shop
hosts: { h1: 10.0.0.1, h2: 10.0.0.2, h3: 10.0.0.3 }
volumes: { far: /mnt/far }
groups:
  main:
    storage: local
    commit: quorum
    election_timeout: 7s
    election_delay: 1.5 min
    stall_timeout: 30s
    preferred_primary: n2
    membership_timeout: 500 s
    join_lag: 64MB
    electable_lag: 0kB
    without_majority: run
    require_tls: false
    logger: { purge: false, purge_every: 500ms, keep: 32MB, keep_for: 1h, limit: 2GB, send_timeout: 10s, packet: 64kB }
    members:
      n1: { host: h1, role: primary, path: /srv/n1 }
      n2: { host: h2, path: data/n2 }
      n3: { host: h3, role: logger, path: ./wal }
      n4: { host: h3, role: standby, volume: far }
`);
    expect(spec.groups['main']).toMatchObject({
      storage: 'local',
      volume: null,
      commit: 'quorum',
      electionTimeoutMs: 7000,
      electionDelayMs: 90_000,
      stallTimeoutMs: 30_000,
      preferredPrimary: 'n2',
      membershipTimeoutMs: 500_000,
      joinLagBytes: 64 * 1024 ** 2,
      electableLagBytes: 0,
      withoutMajority: 'run',
      requireTls: false,
      logger: {
        purge: false,
        purgeEveryMs: 500,
        keepBytes: 32 * 1024 ** 2,
        keepMs: 3_600_000,
        maxBytes: 2 * 1024 ** 3,
        sendTimeoutMs: 10_000,
        packetBytes: 65_536,
      },
    });
    expect(
      Object.values(spec.groups['main']!.members).map((m) => [m.role, m.volume, m.path]),
    ).toEqual([
      ['primary', null, '/srv/n1'],
      ['replica', null, '/srv/shop/data/n2'],
      ['logger', null, '/srv/shop/wal'],
      ['standby', 'far', null],
    ]);
  });

  it('uses default values for missing keys of `logger`', () => {
    expect(
      load(small('{ n1: primary, n2: logger }', 'logger: { keep: 2GB },')).groups['main']?.logger,
    ).toEqual({ ...GROUP.logger, keepBytes: 2 * 1024 ** 3 });
    expect(load(small('{ n1: primary, n2: logger }', 'logger: ,')).groups['main']?.logger).toEqual(
      GROUP.logger,
    );
  });

  it('can configure an archive, with default values for the rest', () => {
    const archive = (text: string): unknown =>
      load(small('{ n1: primary, n2: logger }', text)).groups['main']?.archive;
    expect(archive('archive: ../wal,')).toEqual({
      to: '/srv/wal',
      source: null,
      flushMs: 1_000,
      hosts: null,
    });
    expect(archive('archive: "s3://bucket/shop",')).toEqual({
      to: 's3://bucket/shop',
      source: null,
      flushMs: 10_000,
      hosts: null,
    });
    expect(archive('archive: "S3://bucket/shop",')).toEqual({
      to: 'S3://bucket/shop',
      source: null,
      flushMs: 10_000,
      hosts: null,
    });
    expect(
      archive('archive: { to: /mnt/wal, source: logger, flush: 500ms, hosts: [h1] },'),
    ).toEqual({ to: '/mnt/wal', source: 'logger', flushMs: 500, hosts: ['h1'] });
    expect(archive('archive: ,')).toBe(null);
  });

  it.each([
    ['archive: { source: primary },', 'to', '`to` is missing'],
    ['archive: "ftp://x/y",', 'to', 'ftp://x/y is neither a folder nor an s3://'],
    ['archive: ./volume/wal,', 'to', 'is on volume `main`'],
    ['archive: { to: /w, source: logger },', 'source', 'group `main` has no logger'],
    ['archive: { to: /w, source: standby },', 'source', '`source` cannot be "standby"'],
    ['archive: { to: /w, flush: 10 },', 'flush', '`flush` cannot be 10'],
    ['archive: { to: /w, hosts: [h9] },', 'hosts.0', 'has no member on host `h9`'],
  ])('is refused with %s', (text, key, message) => {
    expect(errorsIn(small('{ n1: primary }', text))).toMatchObject([
      { key: `groups.main.archive.${key}`, message: expect.stringContaining(message) },
    ]);
  });

  it('keeps the values of settings as written', () => {
    const text = small(
      '{ n1: primary }',
      'settings: { Work_Mem: 4MB, log_file_mode: 0640, a.b: 1e3, random_page_cost: 1.10, jit: false, hot_standby: true, x: "0o7", y: 0o17, z: off, big: 123456789012345678901 },',
    );
    expect(load(text).groups['main']?.settings).toEqual({
      work_mem: '4MB',
      log_file_mode: '0640',
      'a.b': '1e3',
      random_page_cost: '1.10',
      jit: 'off',
      hot_standby: 'on',
      x: '0o7',
      y: '017',
      z: 'off',
      big: '123456789012345678901',
    });
  });

  it('may use anchors and merge keys', () => {
    const text = `cluster: shop
hosts: { h1: 127.0.0.1 }
volumes: { main: ./volume }
groups:
  a: &group { volume: main, settings: &s { work_mem: 8MB }, members: { a1: primary } }
  b: { <<: *group, settings: { <<: *s, jit: false }, members: { b1: primary } }
`;
    expect(load(text).groups['b']).toMatchObject({
      volume: 'main',
      settings: { work_mem: '8MB', jit: 'off' },
    });
  });

  it('has its settings checked by the rules of the requested engine version', () => {
    const seen: unknown[] = [];
    const checkSetting: LoadOptions['checkSetting'] & object = (...args) => (
      seen.push(args),
      { ok: true }
    );
    load(`${small('{ n1: primary }', 'settings: { Work_Mem: 4MB },')}engine: { version: 16 }\n`, {
      checkSetting,
    });
    expect(seen).toEqual([['work_mem', '4MB', 16]]);
    const errors = errorsIn(small('{ n1: primary }', 'settings: { fsync: off },'));
    expect(errors.map((e) => e.key)).toEqual(['groups.main.settings.fsync']);
  });
});

describe('loading an invalid manifest', () => {
  it('never throws, whatever the text is', async () => {
    const bits = fc.constantFrom(
      'cluster',
      'hosts',
      'groups',
      'members',
      'n1',
      ':',
      ': ',
      '\n',
      '\n  ',
      '\n    ',
      '{',
      '}',
      '[',
      ']',
      ',',
      '&a',
      '*a',
      '<<',
      '? ',
      '- ',
      '|',
      '"',
      "'",
      '#',
      '\t',
      '!x',
      '__proto__',
      '1',
      '~',
      '---',
      '\r\n',
      '成',
    );
    await fc.assert(
      fc.property(fc.array(bits, { maxLength: 25 }), (parts) => {
        const text = parts.join('');
        const loaded = loadManifest(text, { file: 'm.yaml', baseDir: '/' });
        expect(loaded.ok).toBe(false);
        const lines = text.split('\n');
        for (const e of loaded.ok ? [] : loaded.errors) {
          expect(
            e.line >= 1 &&
              e.line <= lines.length &&
              e.column >= 1 &&
              e.column <= lines[e.line - 1]!.length + 1,
          ).toBe(true);
        }
      }),
      { numRuns: 500 },
    );
  });

  it('reports errors of structure and consistency together, in the order of the file', () => {
    const text = small('{ n1: { host: h9, role: primary }, n2: { port: 1 }, n1: primary }');
    expect(errorsIn(text.replace('shop', 'Shop')).map((e) => e.key)).toEqual([
      'cluster',
      'groups.main.members.n2.port',
      'groups.main.members.n1',
    ]);
  });
});

const root = new URL('../../', import.meta.url);

const example = (name: string) => readFileSync(new URL(`examples/${name}.yaml`, root), 'utf8');

// Both files are generated. `npx vitest run --update src/manifest/load.test.ts` writes them again.
describe('the files in the repository', () => {
  it('schema/pgorbit.schema.json is up to date', async () => {
    await expect(manifestJsonSchema()).toMatchFileSnapshot(
      new URL('schema/pgorbit.schema.json', root).pathname,
    );
  });

  it('the schema has a description for every key', () => {
    const bare: string[] = [];
    const walk = (node: Record<string, unknown>, path: string): void => {
      for (const [key, value] of Object.entries(
        (node['properties'] ?? {}) as Record<string, Record<string, unknown>>,
      )) {
        if (typeof value['description'] !== 'string') bare.push(`${path}.${key}`);
        walk(value, `${path}.${key}`);
      }
      for (const inner of [node['additionalProperties'], ...((node['anyOf'] ?? []) as unknown[])]) {
        if (typeof inner === 'object' && inner !== null)
          walk(inner as Record<string, unknown>, path);
      }
    };
    walk(JSON.parse(manifestJsonSchema()) as Record<string, unknown>, '');
    expect(bare).toEqual([]);
  });

  it('examples/shared-storage.yaml has one primary and two replicas', () => {
    const spec = load(example('shared-storage'));
    expect(
      Object.values(spec.groups['main']!.members).map(
        (m) => `${m.role} on ${spec.hosts[m.host]!.address}`,
      ),
    ).toEqual(['primary on 127.0.0.11', 'replica on 127.0.0.12', 'replica on 127.0.0.13']);
  });

  it('examples/shared-network.yaml has a storage host, and each member on another', () => {
    const spec = load(example('shared-network'));
    expect(spec.volumes['main']?.host).toBe('storage');
    expect(Object.values(spec.groups['main']!.members).map(({ host }) => host)).toEqual([
      'rw',
      'ro1',
      'ro2',
    ]);
  });

  it('examples/site-b.yaml describes a standby site', () => {
    const spec = load(example('site-b'));
    expect(spec).toMatchObject({ cluster: 'three-b', standbyOf: 'three' });
    expect(load(example('three-node'))).not.toHaveProperty('standbyOf');
    const itself = loadManifest(
      example('site-b').replace('standby_of: three', 'standby_of: three-b'),
      { file: 'x', baseDir: '/' },
    );
    expect(itself).toMatchObject({
      ok: false,
      errors: [{ key: 'standby_of', message: 'a cluster cannot be its own standby site' }],
    });
  });

  it('examples/three-node.yaml has three voters on three hosts, two of them with data', () => {
    const spec = load(example('three-node'));
    expect(spec.groups['main']).toMatchObject({ storage: 'local', volume: null, commit: 'quorum' });
    expect(
      Object.values(spec.groups['main']!.members).map((m) => `${m.role} on ${m.host}`),
    ).toEqual(['primary on h1', 'replica on h2', 'logger on h3']);
    expect(notesOn(spec)).toEqual([]);
  });

  it('examples/demo.yaml is the manifest of the demo cluster', async () => {
    await expect(demoManifest({ volumePath: './volume' })).toMatchFileSnapshot(
      new URL('examples/demo.yaml', root).pathname,
    );
    const spec = load(demoManifest({ cluster: 'try', volumePath: '/mnt/a "b": #c', hosts: 2 }));
    expect([spec.cluster, spec.volumes['main']?.path, Object.keys(spec.hosts)]).toEqual([
      'try',
      '/mnt/a "b": #c',
      ['h1', 'h2'],
    ]);
    expect(
      Object.values(spec.groups['main']!.members).map((m) => `${m.name} ${m.role} ${m.host}`),
    ).toEqual(['n1 primary h1', 'n2 replica h2']);
  });
});

/** Draft 7 is the newest one that editors' YAML extensions support in full. */
function manifestJsonSchema(): string {
  const schema = z.toJSONSchema(ManifestSchema, { target: 'draft-7', io: 'input' });
  return `${JSON.stringify({ $schema: schema.$schema, title: 'pgorbit manifest', ...schema }, null, 2)}\n`;
}

it.each([
  "settings: { primary_conninfo: 'host=x password=SEKRET' }",
  "pg_hba: ['host all all all ldapp ldapbindpasswd=SEKRET']",
  "pg_hba: ['hots all all all ldap ldapbindpasswd=SEKRET']",
  'roles: { app: { password: SEKRET } }',
  'backup: { to: /b, secretAccessKey: SEKRET }',
])('an error does not show the secret in %s', (line) => {
  const text = `cluster: c\nhosts: { h1: 127.0.0.1 }\ngroups:\n  main:\n    storage: local\n    members: { n1: primary }\n    ${line}\n`;
  const errors = errorsIn(text);
  expect(errors).not.toEqual([]);
  expect(JSON.stringify(errors) + formatErrors(errors, text)).not.toContain('SEKRET');
});
