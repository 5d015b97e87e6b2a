import { expect, test } from 'vitest';
import { pgBouncerRules } from '../../engine/pgbouncer-rules.ts';
import { openHoles, unfixedHoles } from '../../engine/pgbouncer-holes.ts';
import { faultOf } from '../../engine/pgbouncer.ts';
import { formatVerifier, makeVerifier } from '../../wire/scram.ts';
import { phaseOf, poolSize, sessionPoolSize, steadySize, type Situation } from './decisions.ts';
import {
  locksIn,
  reusedNames,
  sortOut,
  SUPERVISOR,
  userList,
  usersIn,
  type Role,
} from './users.ts';

test("only the versions that lose a role's keys are faulty", () => {
  const versions = ['1.18.0', '1.25.0', '1.25.1', '1.25.2', '1.25.3'];
  expect(versions.filter((one) => faultOf(one) !== null)).toEqual(['1.25.1', '1.25.2']);
});

const [STARTUP, PACKET] = ['CVE-2026-107350', 'CVE-2026-145683'];

test.each([
  ['1.18.0', 'session', [STARTUP]],
  ['1.26.0', 'transaction', [STARTUP, PACKET]],
  ['1.26.1', 'session', []],
  ['1.26.1', 'transaction', [PACKET]],
  ['1.26.2', 'transaction', []],
  ['1.26.10', 'transaction', []],
] as const)('version %s in %s mode has the holes %j', (version, mode, holes) => {
  expect(openHoles(version, { mode })).toEqual(holes);
});

test('a hole that is accepted is not open, but still unfixed', () => {
  const cves = { [STARTUP]: 'fixed', [PACKET]: 'accepted' } as const;
  expect(openHoles('1.18.0', { mode: 'transaction', cves })).toEqual([]);
  expect(unfixedHoles('1.18.0', { mode: 'transaction', cves })).toEqual([PACKET]);
});

test.each([
  { active: [0], demand: [100], size: 26 },
  { active: [13, 13], demand: [20, 20], size: 13 },
  { active: [20, 0], demand: [20, 10], size: 6 },
  { active: [16, 6], demand: [20, 10], size: 16 },
  { active: [26, 0], demand: [26, 10], size: 1 },
])(
  'pools with $active sessions that want $demand have the size $size',
  ({ active, demand, size }) => {
    const pools = active.map((one, i) => ({ active: one, demand: demand[i]! }));
    expect(sessionPoolSize(26, pools)).toBe(size);
  },
);

const usual: Situation = {
  writes: 'open',
  pausedMs: 0,
  waitMs: 120_000,
  uninformedMs: 0,
  isLinkCut: false,
};

test.each([
  [{}, 'answers', 0, 'open'],
  [{ uninformedMs: 600_000 }, 'answers', 0, 'open'],
  [{}, 'silent', 29_000, 'open'],
  [{}, 'down', 29_000, 'paused'],
  [{}, 'silent', 30_000, 'closed'],
  [{ isLinkCut: true }, 'silent', 5_000, 'closed'],
  [{ uninformedMs: 5_000 }, 'down', 5_000, 'closed'],
  [{ writes: 'closed' }, 'answers', 0, 'closed'],
  [{ writes: 'paused', pausedMs: 119_000 }, 'answers', 0, 'paused'],
  [{ writes: 'paused', pausedMs: 120_000 }, 'answers', 0, 'open'],
  [{ writes: 'paused', pausedMs: 120_000 }, 'down', 120_000, 'closed'],
  [{ writes: 'paused', uninformedMs: 5_000 }, 'answers', 0, 'open'],
] as const)(
  'with %j and a primary that is "%s" for %i ms, it is %s',
  (change, state, silentMs, phase) => {
    expect(phaseOf({ ...usual, ...change }, { state, silentMs })).toBe(phase);
  },
);

test.each([
  [[], 27],
  [[0, 500], 27],
  [[1, 3], 26],
  [[2, 100, 100], 12],
  [[27, 27], 13],
  [Array.from({ length: 40 }, () => 5), 1],
])('pools that want %j of 27 connections may have %i each', (demands, size) => {
  expect(poolSize(27, demands)).toBe(size);
});

test.each([
  [undefined, 27, 27],
  [27, 26, 26],
  [25, 27, 25],
  [13, 27, 27],
])('pools of %s of 27 connections, of which %i would fit, get %i', (current, fitting, size) => {
  expect(steadySize(27, current, fitting)).toBe(size);
});

const verifier = formatVerifier(makeVerifier('secret'));
const role: Role = { oid: '16384', name: 'a "b"', verifier, monitors: false };

test.each<Partial<Role>>([
  { name: 'x\n"y" ""' },
  { name: '\ufffd' },
  { name: '"'.repeat(64) },
  { verifier: `md5${'0'.repeat(32)}` },
  { verifier: verifier.replace(':', `:${'AAAA'.repeat(500)}`) },
  { verifier: verifier.replace(':', ':" "') },
  { verifier: verifier.replace('$', '$\n') },
  { verifier: verifier.slice(0, -4) },
])('a role with %j is locked', (change) => {
  const odd = { ...role, ...change };
  expect(sortOut([odd, role], [])).toEqual({
    admitted: [role],
    locked: [{ name: odd.name, reason: expect.stringMatching(/^its (name|password)/) }],
  });
});

test("the lines of an earlier release's file that PgBouncer can't read are replaced", () => {
  const locked = usersIn(userList([], '')).get('pgbouncer')!;
  const former = `"${'\ufffd'.repeat(45)}" "${locked}"\n"tenant" "${locked}${'A'.repeat(2048)}"\n`;
  const users = usersIn(userList([], former));
  expect([...users.keys()]).toEqual([SUPERVISOR, 'pgbouncer', 'tenant']);
  expect(users.get('tenant')).toHaveLength(locked.length);
});

test('a role that is gone keeps a line that stays the same, until it returns', () => {
  const first = userList([role], '');
  expect(usersIn(first).get(role.name)).toBe(verifier);
  const locked = userList([], first);
  expect(usersIn(locked).get(role.name)).toMatch(/^SCRAM-SHA-256\$4096:.+\$.{44}:.{44}$/);
  expect(userList([], locked)).toBe(locked);
  expect(userList([role], locked)).toBe(first);
});

test('a role that has chosen the salt of a lock loses its password like any other', () => {
  const disguised = formatVerifier(makeVerifier('secret', Buffer.from('locked by pgorbit')));
  const first = userList([{ ...role, verifier: disguised }], '');
  expect(locksIn(first).has(role.name)).toBe(false);
  const gone = userList([], first);
  expect(usersIn(gone).get(role.name)).not.toBe(disguised);
  expect(locksIn(gone).has(role.name)).toBe(true);
});

test('a name is reused only by another role with another password', () => {
  const gone = userList([], userList([role], ''));
  const [oid, other] = ['16385', formatVerifier(makeVerifier('other'))];
  expect(reusedNames([{ ...role, oid }], gone)).toEqual([]);
  expect(reusedNames([{ ...role, verifier: other }], gone)).toEqual([]);
  expect(reusedNames([{ ...role, oid, verifier: other }], gone)).toEqual([role.name]);
});

test.each([
  ['local all all peer', []],
  ['host replication +copiers samenet ldap ldapserver=x ldapprefix=y', []],
  [
    'hostssl sameuser,"all",replication all 10.1.2.3/8 trust',
    ['hostssl sameuser,"all" all 10.0.0.0 255.0.0.0 scram-sha-256'],
  ],
  [
    'hostnogssenc all sameuser all reject',
    ['host all "sameuser" 0.0.0.0/0 reject', 'host all "sameuser" ::/0 reject'],
  ],
  [
    'host all a fe80::1:2/112 md5',
    ['host all "a" fe80:0:0:0:0:0:1:0 ffff:ffff:ffff:ffff:ffff:ffff:ffff:0 scram-sha-256'],
  ],
  ['host all a 10.1.2.3 255.0.255.0 reject', ['host all "a" 10.0.2.0 255.0.255.0 reject']],
  ['host all +staff all reject', { obstacle: expect.stringContaining('+staff') }],
  ['host samerole all all reject', { obstacle: expect.stringContaining('samerole') }],
  ['host all "/^a" all reject', { obstacle: 'a regular expression' }],
  ['host all all samenet reject', { obstacle: expect.stringContaining('samenet') }],
  ['hostssl all all all cert', { obstacle: 'the method `cert`' }],
  ['hostssl all all all md5 clientcert=verify-ca', { obstacle: 'the option `clientcert`' }],
])('`%s` for PgBouncer', (rule, expected) => {
  expect(pgBouncerRules(rule)).toEqual(expected);
});
