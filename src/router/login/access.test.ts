import { expect, it } from 'vitest';
import { AccessRules, admission, type Stranger } from './access.ts';

const ann: Stranger = {
  user: 'ann',
  database: 'shop',
  address: '10.1.2.3',
  isEncrypted: true,
  replicates: false,
};

const catalog = {
  isMember: async (user: string, role: string) => user === 'ann' && role === 'staff',
  matches: async (word: string, name: string) => word === '/^a' && name === 'ann',
};

/** Returns the error message if the rules refuse the client, and null if they admit it. */
async function refusal(rules: string[], client: Partial<Stranger> = {}): Promise<string | null> {
  const access = new AccessRules(rules, catalog);
  return access.admit({ ...ann, ...client }).then(
    () => null,
    (error: Error) => error.message,
  );
}

it('applies the first matching rule, and admits clients that match none', async () => {
  const rules = ['host all ann 10.1.0.0/16 scram-sha-256', 'host all all 10.0.0.0/8 reject'];
  expect(await refusal(rules)).toBeNull();
  expect(await refusal(rules, { address: '192.168.0.1' })).toBeNull();
  expect(await refusal(rules, { user: 'bob' })).toBe(
    'pg_hba.conf rejects connection for host "10.1.2.3", user "bob", database "shop", SSL encryption',
  );
});

it.each<[rule: string, applies: boolean, client?: Partial<Stranger>]>([
  ['local all all reject', false],
  ['hostssl all all all reject', true],
  ['hostssl all all all reject', false, { isEncrypted: false }],
  ['hostnossl all all all reject', false],
  ['hostgssenc all all all reject', false],
  ['host all all 10.1.0.0 255.255.0.0 reject', true],
  ['host all all 10.2.0.0 255.255.0.0 reject', false],
  ['host all all fd00::/8 reject', true, { address: 'fd00::7' }],
  ['host all all 127.0.0.1/32 reject', false],
  ['host all all ::/0 reject', false],
  ['host all all ::/0 reject', true, { address: 'fe80::1%eth0' }],
  ['host all all 0.0.0.0/0 reject', true],
  ['host all all 0.0.0.0/0 reject', false, { address: '::1' }],
  ['host all all ::ffff:10.0.0.0/104 reject', false],
  ['host all all fd00::7 ffff::ffff reject', true, { address: 'fd00:1::7' }],
  ['host all all 10.0.0.3 255.0.0.255 reject', true],
  ['host all all 10.1.0.4 255.0.0.255 reject', false],
  ['host all all localhost reject', true, { address: '127.0.0.1' }],
  ['host all all "all" reject', false, { address: '127.0.0.1' }],
  ['host "all" all all reject', false],
  ['host "all" all all reject', true, { database: 'all' }],
  ['host all "all" all reject', false],
  ['host all "+staff" all reject', false],
  ['host all +"staff" all reject', true],
  ['host all "a""b" all reject', true, { user: 'a"b' }],
  ['host all "/^a" all reject', true],
  ['host sameuser all all reject', false, { database: 'sameuser' }],
  ['host replication all all reject', false, { database: 'replication' }],
  ['host "replication" all all reject', true, { database: 'replication' }],
  ['host "replication" all all reject', false, { replicates: true }],
  ['host all all samehost reject', true, { address: '127.0.0.1' }],
  ['host all all samenet reject', true, { address: '127.0.0.9' }],
  ['host all all samehost reject', false],
  ['host billing,shop all all reject', true],
  ['host sameuser all all reject', false],
  ['host sameuser all all reject', true, { database: 'ann' }],
  ['host samerole all all reject', true, { database: 'staff' }],
  ['host all +staff all reject', true],
  ['host all +staff all reject', false, { user: 'bob' }],
  ['host all /^a all reject', true],
  ['host all all all reject', false, { replicates: true }],
  ['host replication all all reject', true, { replicates: true }],
  ['host replication all all reject', false],
])('the rule "%s" matches the client: %s', async (rule, applies, client) => {
  expect((await refusal([rule, 'host replication all all md5'], client)) !== null).toBe(applies);
});

it('refuses physical replication that no rule allows', async () => {
  expect(await refusal([], { replicates: true })).toContain('no pg_hba.conf entry');
});

it('refuses a client whose rule requires an unsupported method', async () => {
  expect(await refusal(['hostssl all all all cert'])).toContain("can't authenticate");
  expect(await refusal(['hostssl all all all scram-sha-256 clientcert=verify-ca'])).toContain(
    "can't authenticate",
  );
  expect(await refusal(['host all all all md5'])).toBeNull();
});

it.each<[rule: string, parameters: Record<string, string>]>([
  ['host ann all all reject', { database: '' }],
  [`host ${'d'.repeat(63)} all all reject`, { database: 'd'.repeat(64) }],
  [`host all ${'u'.repeat(63)} all reject`, { user: 'u'.repeat(64), database: 'shop' }],
  ['host replication all all reject', { replication: 'Ye' }],
  ['host all all 10.0.0.0/8 reject', {}],
])('does not let a client evade "%s" by another spelling', async (rule, parameters) => {
  const admit = admission(new AccessRules([rule], catalog), {
    remoteAddress: '::ffff:10.1.2.3',
  });
  await expect(
    admit(new Map(Object.entries({ user: 'ann', ...parameters })), true),
  ).rejects.toThrow(/rejects|longer/);
});
