/** docs/manifest.md has every key and keyword of the schema, and the defaults that the loader uses. */
import { describe, expect, it } from 'vitest';
import { asNewCluster } from '../../src/decide/cluster/compare.ts';
import * as ports from '../../src/decide/cluster/ports.ts';
import {
  citusSettingsFor,
  CEPH_SETTINGS,
  DEFAULT_SETTINGS,
  isProtected,
  refusalOf,
  volumeSettings,
} from '../../src/engine/settings.ts';
import { LOGS } from '../../src/manifest/defaults.ts';
import { fullSchedule } from '../../src/manifest/schedule.ts';
import { loadManifest } from '../../src/manifest/load.ts';
import type { ClusterSpec } from '../../src/model/spec.ts';
import { stallTimeoutOf } from '../../src/model/stall.ts';
import { NEWEST, OLDEST } from '../../src/model/versions.ts';
import { SILENCE_MS } from '../../src/system/tcp.ts';
import { SENDER_TIMEOUT } from '../../src/wire/own-settings.ts';
import { codeIn, rowsOf, sectionsOf, textOf } from './pages.ts';

interface Schema {
  properties?: Record<string, Schema>;
  additionalProperties?: Schema | boolean;
  items?: Schema;
  anyOf?: Schema[];
  allOf?: Schema[];
  required?: string[];
  enum?: string[];
  description?: string;
}

/** A path has `NAME` for a key that the user chooses, and `0` for an item of a list. */
type Path = readonly string[];

const variantsOf = (schema: Schema): Schema[] => [
  schema,
  ...[...(schema.anyOf ?? []), ...(schema.allOf ?? [])].flatMap(variantsOf),
];

/** All mappings with fixed keys. */
const mappingsIn = (whole: Schema, path: Path): { path: Path; mapping: Schema }[] =>
  variantsOf(whole).flatMap((schema) => {
    const { properties, additionalProperties: named, items } = schema;
    return [
      ...(properties ? [{ path, mapping: schema }] : []),
      ...Object.entries(properties ?? {}).flatMap(([key, one]) => mappingsIn(one, [...path, key])),
      ...(typeof named === 'object' ? mappingsIn(named, [...path, 'NAME']) : []),
      // The entries of a list of repositories are the mapping that `backup` can also be itself.
      ...(items && path.at(-1) !== 'backup' ? mappingsIn(items, [...path, '0']) : []),
    ];
  });

function headingOf(path: Path): string {
  const name = path.join('.');
  if (name === '') return 'Top level';
  return `\`${name === 'groups.NAME' ? name : name.replace(/\.(NAME|0)$/, '')}\``;
}

const sections = sectionsOf(textOf('docs/manifest.md'));
const tables = mappingsIn(JSON.parse(textOf('schema/pgorbit.schema.json')) as Schema, []).map(
  (one) => ({ ...one, rows: rowsOf(sections.get(headingOf(one.path)) ?? '') }),
);
const keys = tables.flatMap(({ path, mapping, rows }) =>
  rows.map(([cell, standard = '', meaning = '']) => {
    const key = codeIn(cell)[0]!;
    return {
      name: [...path, key].join('.'),
      standard,
      /** The value with which the cell of the default begins, unless it begins a list of names. */
      value: /^`([^`]+)`(?!,)/.exec(standard)?.[1],
      meaning,
      schema: mapping.properties?.[key] ?? {},
      isRequired: mapping.required?.includes(key) === true,
    };
  }),
);

/** A manifest that has every mapping, but none of the keys that have a default value. */
const sparse = (): object => ({
  cluster: 'shop',
  notify: [{ url: 'https://example.org/hook' }],
  hosts: { h1: { address: '127.0.0.1' } },
  volumes: { main: { path: '/srv/main' }, remote: { ceph: { pool: 'p' }, size: '1GB' } },
  groups: {
    main: {
      volume: 'main',
      archive: { to: '/srv/backups' },
      backup: { verify: { schedule: 'daily 04:00', sql: 'select 1' } },
      router: {},
      sharding: { datanodes: ['dn1'] },
      members: { main: { role: 'primary' }, other: {} },
    },
    dn1: { storage: 'local', members: { d1: 'primary' } },
    pooled: { storage: 'local', pgbouncer: {}, members: { p1: 'primary' } },
  },
});

/** Loads the sparse manifest with these keys. `NAME` stands for `main`, or for the replica. */
function specWith(values: Record<string, string>): ClusterSpec {
  const manifest = sparse();
  for (const [name, value] of Object.entries(values)) {
    const path = name
      .replace('members.NAME', 'members.other')
      .replace('NAME.ceph', 'remote.ceph')
      .replace('NAME.pgbouncer', 'pooled.pgbouncer')
      .replaceAll('NAME', 'main')
      .split('.');
    const last = path.pop()!;
    let inner = manifest as Record<string, unknown>;
    for (const key of path) inner = (inner[key] ??= {}) as Record<string, unknown>;
    inner[last] = /^(true|false|[\d.]+)$/.test(value) ? JSON.parse(value) : value;
  }
  const loaded = loadManifest(JSON.stringify(manifest), { file: 'sparse.yaml', baseDir: '/' });
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.errors));
  return loaded.spec;
}

/** Fills in the defaults that the loader leaves to the code that uses the spec. */
function completed(loaded: ClusterSpec): ClusterSpec {
  const spec = asNewCluster(loaded);
  const group = spec.groups['main']!;
  group.stallTimeoutMs = stallTimeoutOf(group);
  group.logs ??= LOGS;
  group.reinit ??= 'automatic';
  group.backup!.full = fullSchedule(group.backup!);
  group.backup!.verify!.database ??= 'postgres';
  delete group.router!.isFitted;
  return spec;
}

describe('the keys', () => {
  it.each(tables.map((table) => ({ ...table, heading: headingOf(table.path) })))(
    'below $heading are those of the schema',
    ({ mapping, rows }) => {
      const documented = rows.map(([key]) => codeIn(key)[0]);
      expect(documented.sort()).toEqual(Object.keys(mapping.properties!).sort());
    },
  );

  it('are called required if the schema requires them', () => {
    const wrong = keys.filter(
      ({ standard, isRequired }) => (standard === 'required') !== isRequired,
    );
    expect(wrong.map(({ name }) => name)).toEqual([]);
  });

  it('have all their keywords', () => {
    const missing = keys.flatMap(({ name, schema, standard, meaning }) =>
      // The table of a mapping has the keywords of its short form.
      variantsOf(schema).some(({ properties }) => properties)
        ? []
        : variantsOf(schema)
            .flatMap((variant) => variant.enum ?? [])
            .filter((word) => !codeIn(standard + meaning).includes(word))
            .map((word) => `${name}: ${word}`),
    );
    expect(missing).toEqual([]);
  });
});

describe('the defaults', () => {
  it.each(keys.filter(({ value }) => value !== undefined))(
    'make no difference if $name is written as $value',
    ({ name, value }) => {
      expect(completed(specWith({ [name]: value! }))).toEqual(completed(specWith({})));
    },
  );

  it('are compared in a way that notices a wrong one', () => {
    const wrong = specWith({ 'groups.NAME.logger.keep_for': '16min' });
    expect(completed(wrong)).not.toEqual(completed(specWith({})));
  });

  it('are stated wherever the schema states a value', () => {
    const unstated = keys.filter(
      ({ schema, value }) => /Default \S+\.$/.test(schema.description ?? '') && value === undefined,
    );
    expect(unstated.map(({ name }) => name)).toEqual([]);
  });

  it('include the interval for S3', () => {
    const [, value] = codeIn(keys.find(({ name }) => name.endsWith('.flush'))!.standard);
    const inS3 = { 'groups.NAME.archive.to': 's3://bucket/prefix' };
    expect(specWith({ ...inS3, 'groups.NAME.archive.flush': value! })).toEqual(specWith(inS3));
  });

  it('name the ports at which the searches begin', () => {
    const stated = keys.flatMap(({ name, standard }) => {
      const port = /from (\d+)/.exec(standard)?.[1];
      return port === undefined ? [] : [[name, Number(port)]];
    });
    expect(Object.fromEntries(stated)).toEqual({
      'hosts.NAME.port': ports.FIRST_AGENT_PORT,
      'hosts.NAME.metrics_port': ports.FIRST_METRICS_PORT,
      'groups.NAME.router.rw': ports.FIRST_ROUTER_PORT,
      'groups.NAME.pgbouncer.port': ports.FIRST_ROUTER_PORT,
      'groups.NAME.members.NAME.port': ports.FIRST_MEMBER_PORT,
      'groups.NAME.members.NAME.health_port': ports.FIRST_HEALTH_PORT,
    });
  });
});

describe("PostgreSQL's settings", () => {
  const text = sections.get('`settings`')!;
  const refused = codeIn(text.slice(text.indexOf('These settings would break')));

  it('have the defaults that pgorbit gives them, and no other', () => {
    const documented: Record<string, string> = Object.fromEntries(
      rowsOf(text).flatMap(([names, value]) =>
        codeIn(names).map((name) => [name, codeIn(value)[0]!]),
      ),
    );
    const ofDatanode = (values: Record<string, string>): Record<string, string> =>
      specWith(values).groups['dn1']!.settings;
    const {
      shared_preload_libraries: _libraries,
      'citus.recover_2pc_interval': _recovery,
      ...ofCitus
    } = ofDatanode({ 'groups.NAME.sharding.engine': 'citus' });
    const real = {
      ...ofCitus,
      ...citusSettingsFor(NEWEST),
      ...ofDatanode({ 'groups.NAME.backup.incremental': 'daily 12:00' }),
      ...DEFAULT_SETTINGS(NEWEST),
      ...DEFAULT_SETTINGS(OLDEST),
      ...volumeSettings('btrfs'),
      ...volumeSettings('image'),
      ...CEPH_SETTINGS,
      wal_sender_timeout: SENDER_TIMEOUT,
      tcp_user_timeout: `${SILENCE_MS / 1000}s`,
    };
    // The table leaves out some settings for which the manifest accepts no other value.
    const listed = Object.entries(real).filter(
      ([name]) => name in documented || !refused.includes(name),
    );
    expect(documented).toEqual(Object.fromEntries(listed));
  });

  it('are listed as refused if a rule refuses them', () => {
    const rules = /const RULES\b[\s\S]*?\n\];/.exec(textOf('src/engine/settings.ts'))![0];
    const names = [...rules.matchAll(/\bname: '(.+?)'/g)].map(([, name]) => name!);
    expect(names).toContain('fsync');
    const named = new Set(refused.map((word) => word.split(':')[0]));
    expect(names.filter((name) => !named.has(name))).toEqual([]);
  });

  it('are refused if they are listed as refused', () => {
    const own = codeIn(/^- Those that pgorbit sets: .*/m.exec(text)![0]);
    expect(own.filter((name) => !isProtected(name))).toEqual([]);
    const pairs = refused.flatMap((word) => (/^\w+: \w+$/.test(word) ? [word.split(': ')] : []));
    const accepted = pairs.filter(([name, value]) => refusalOf(name!, value!, true) === null);
    // This one is the condition of a refusal.
    expect(accepted).toEqual([['commit', 'quorum']]);
  });
});
