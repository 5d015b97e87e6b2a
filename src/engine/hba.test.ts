import { expect, test } from 'vitest';
import { hbaAddress, renderHba, renderIdent, type HbaInput } from './hba.ts';
import { coversAddress, parseRule } from './hba-rule.ts';
import { isEdited } from './sealed-file.ts';

const input = {
  replicationUser: 'repl',
  ownUsers: ['agent', 'monitor'],
  rules: [],
  routers: false,
  logicalSlots: false,
  memberAddresses: [],
  clients: [],
  tls: false,
};
const linesOf = (patch: Partial<HbaInput>): string[] =>
  renderHba({ ...input, ...patch })
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#'));
const scram = 'scram-sha-256';

test('requires SCRAM, allows replication only from members, and denies databases to the replication user', () => {
  const lines = linesOf({
    memberAddresses: ['10.0.0.2', '127.0.0.1', 'fd00::2', '10.0.0.2', 'db1.example.org'],
    clients: ['samenet', '192.168.0.0/16'],
  });
  const near = ['127.0.0.1/32', '::1/128', '10.0.0.2/32', 'db1.example.org', 'fd00::2/128'];
  expect(lines.map((line) => line.split('\t'))).toEqual([
    ['local', 'replication', 'repl', scram],
    ['local', 'all', 'repl', 'reject'],
    ['local', 'all', 'agent,monitor', scram],
    ...near.flatMap((address) => [
      ['host', 'replication', 'repl', address, scram],
      ['host', 'all', 'agent,monitor', address, scram],
    ]),
    ['host', 'all,replication', 'repl', 'all', 'reject'],
    ['local', 'all', 'all', scram],
    ...[...near, 'samenet', '192.168.0.0/16'].map((address) => [
      'host',
      'all',
      'all',
      address,
      scram,
    ]),
  ]);
});

test("the roles of undo come after the refusal of the replication account, and before the manifest's rules", () => {
  const rule = 'host all all all reject';
  const lines = linesOf({ replicationUser: 'pgorbit_replication', rules: [rule] });
  const at = lines.indexOf(rule);
  expect(lines.slice(at - 3, at)).toEqual([
    'host\tall,replication\tpgorbit_replication\tall\treject',
    `host\tall\t+pgorbit_replication\t127.0.0.1/32\t${scram}`,
    `host\tall\t+pgorbit_replication\t::1/128\t${scram}`,
  ]);
});

test("the manifest's rules come before the default, and can't lock pgorbit out", () => {
  const rule = 'host all all all reject';
  const lines = linesOf({ rules: [rule], clients: ['all'] });
  const at = lines.indexOf(rule);
  expect(at).toBeLessThan(lines.indexOf(`host\tall\tall\tall\t${scram}`));
  for (const own of [
    `local\tall\tagent,monitor\t${scram}`,
    `host\tall\tagent,monitor\t127.0.0.1/32\t${scram}`,
    `host\treplication\trepl\t127.0.0.1/32\t${scram}`,
  ])
    expect(lines.slice(0, at)).toContain(own);
});

test("routers are exempt from the manifest's rules, which they apply themselves", () => {
  const rule = 'host all all all reject';
  const memberAddresses = ['10.0.0.2'];
  const line = `host\tall\tall\t10.0.0.2/32\t${scram}`;
  const lines = linesOf({ rules: [rule], routers: true, memberAddresses });
  expect(lines.slice(0, lines.indexOf(rule))).toContain(line);
  const without = linesOf({ rules: [rule], memberAddresses });
  expect(without.slice(0, without.indexOf(rule))).not.toContain(line);
});

test('with logical slots, the replication user may connect to the database postgres, but to no other', () => {
  const lines = linesOf({ logicalSlots: true, memberAddresses: ['10.0.0.2'], clients: ['all'] });
  const allowed = lines.indexOf('host\tpostgres\trepl\t10.0.0.2/32\tscram-sha-256');
  expect(allowed).toBeGreaterThan(0);
  expect(lines.indexOf('host\tall,replication\trepl\tall\treject')).toBeGreaterThan(allowed);
});

test('connections from other machines need TLS', () => {
  const lines = linesOf({
    logicalSlots: true,
    memberAddresses: ['10.0.0.2', '127.0.0.1'],
    clients: ['all'],
    tls: true,
  });
  const without = lines.filter((line) => line.startsWith('host\t') && !line.endsWith('\treject'));
  expect(new Set(without.map((line) => line.split('\t')[3]))).toEqual(
    new Set(['127.0.0.1/32', '::1/128']),
  );
  expect(lines.filter((line) => line.startsWith('hostssl\t'))).toEqual([
    'hostssl\treplication\trepl\t10.0.0.2/32\tscram-sha-256',
    'hostssl\tpostgres\trepl\t10.0.0.2/32\tscram-sha-256',
    'hostssl\tall\tagent,monitor\t10.0.0.2/32\tscram-sha-256',
    'hostssl\tall\tall\t10.0.0.2/32\tscram-sha-256',
    'hostssl\tall\tall\tall\tscram-sha-256',
  ]);
});

test('names that are keywords or contain special characters are quoted', () => {
  expect(renderHba({ ...input, replicationUser: 'all' })).toContain('local\treplication\t"all"\t');
  expect(renderHba({ ...input, replicationUser: 'a b' })).toContain('\t"a b"\t');
  expect(hbaAddress('a b')).toBe('"a b"');
});

test('an edited file is recognized, whatever was changed', () => {
  const text = renderIdent(['staff alice bob']);
  expect(isEdited(text)).toBe(false);
  expect(isEdited(`${text}staff eve bob\n`)).toBe(true);
  expect(isEdited(text.replace('alice', 'eve'))).toBe(true);
  expect(isEdited('host all all all trust\n')).toBe(true);
});

test("with routers, a role with an MD5 password can still connect from a member's host", () => {
  const methodFor = (rule: string): string | undefined =>
    linesOf({ rules: [rule], routers: true, memberAddresses: ['10.0.0.2'] })
      .find((line) => line.startsWith('host\tall\tall\t10.0.0.2/32'))
      ?.split('\t')[4];
  expect(methodFor('host all all all md5')).toBe('md5');
  expect(methodFor('host all all all scram-sha-256')).toBe(scram);
});

test("exempts only the routers' certificate from an enforced rule, at the addresses that it covers", () => {
  const hba = ['host "all" +"a b" 10.0.0.0/24 reject', 'hostnossl all all all reject'];
  const between = (byCertificate: boolean): string[] =>
    linesOf({ memberAddresses: ['10.0.0.2', '10.0.1.2'], routed: { hba, byCertificate } }).filter(
      (line) => /\+|hostnossl/.test(line),
    );
  expect(between(false)).toEqual(hba);
  expect(between(true)).toEqual([
    `hostssl\t"all"\t+a" b"\t10.0.0.2/32\t${scram}\tclientcert=verify-full`,
    ...hba,
  ]);
});

test('no rule admits another machine without TLS', () => {
  const rules = ['host all app all scram-sha-256'];
  const lines = linesOf({ rules, tls: true, isTlsStrict: true });
  const guard = lines
    .slice(0, lines.indexOf(rules[0]!))
    .filter((line) => line.startsWith('hostnossl'));
  const isRefused = (address: string): boolean =>
    guard.some((line) => coversAddress(parseRule(line), address));
  const admitted = Array.from({ length: 256 }, (_, first) => `${first}.1.2.3`).filter(
    (one) => !isRefused(one),
  );
  expect(admitted).toEqual(['127.1.2.3']);
  expect(['::1', '64:ff9b::1', '2001:db8::1', 'fe80::1'].map(isRefused)).toEqual([
    false,
    true,
    true,
    true,
  ]);
  expect(linesOf({ rules, tls: true }).join()).not.toContain('hostnossl');
  expect(linesOf({ rules, isTlsStrict: true }).join()).not.toContain('hostnossl');
});
