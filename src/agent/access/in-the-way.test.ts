import { expect, test } from 'vitest';
import { stringify } from 'yaml';
import { loadManifest } from '../../manifest/load.ts';
import { objectionTo, type Client } from './in-the-way.ts';

const APP: Client = {
  pid: 1,
  user: 'app',
  database: 'shop',
  address: '10.0.0.9',
  isEncrypted: true,
  replicates: false,
  hasCertificate: false,
};
const ON_HOST = { address: '10.0.0.1' };
const OPEN = ['host all app all scram-sha-256'];
const SHUT = ['host all all all reject'];
const SHARDED = { sharding: { datanodes: ['dn1'] } };

test.for<[front: object, client: Partial<Client>, objection: string | null, top?: object]>([
  [{ pg_hba: OPEN }, {}, null],
  [{ pg_hba: OPEN }, { isEncrypted: false }, 'without TLS'],
  [{ pg_hba: OPEN }, { isEncrypted: false, address: '127.0.0.1' }, null],
  [{ pg_hba: OPEN, require_tls: false }, { isEncrypted: false }, null],
  [{ pg_hba: SHUT, router: true }, ON_HOST, 'against the rules'],
  [{ pg_hba: SHUT, router: true }, ON_HOST, null, { enforce_pg_hba: false }],
  [{ pg_hba: SHUT, router: true }, { ...ON_HOST, user: 'pgorbit_agent' }, null],
  [{ pg_hba: [...OPEN, ...SHUT], router: true }, ON_HOST, null],
  [SHARDED, {}, 'past the coordinators'],
  [SHARDED, ON_HOST, 'past the coordinators'],
  [SHARDED, ON_HOST, null, { enforce_pg_hba: false }],
  [SHARDED, { user: 'postgres' }, null],
  [{ ...SHARDED, pg_hba: OPEN }, {}, null],
  [{ ...SHARDED, pg_hba: SHUT }, {}, 'against the rules'],
])('with %j, the client %j is in the way: %s', async ([front, client, objection, top]) => {
  const groups = {
    main: { storage: 'local', members: { n1: 'primary' }, ...front },
    ...('sharding' in front && { dn1: { storage: 'local', members: { d1: 'primary' } } }),
  };
  const text = stringify({ cluster: 'shop', hosts: { h1: ON_HOST.address }, groups, ...top });
  const loaded = loadManifest(text, { file: 'shop.yaml', baseDir: '/' });
  if (!loaded.ok) throw new Error(loaded.errors[0]!.message);
  const found = await objectionTo(
    { ...APP, ...client },
    {
      spec: loaded.spec,
      group: loaded.spec.groups['dn1'] ?? loaded.spec.groups['main']!,
      ...ON_HOST,
      superuser: 'postgres',
      own: ['pgorbit_agent'],
      isOfHost: (address) => address === ON_HOST.address,
      catalog: { isMember: async () => false, matches: async () => false },
    },
  );
  expect(found?.split(' (')[0] ?? null).toBe(objection);
});
