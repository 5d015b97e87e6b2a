import { expect, test } from 'vitest';
import { planAccess } from './access.ts';
import { linesOf, readRules, type RemoteFiles } from './rule-files.ts';

const filesOf = (texts: Record<string, string>): RemoteFiles => ({
  read: async (path) => texts[path] ?? null,
  list: async (folder) =>
    Object.keys(texts).flatMap((path) =>
      path.startsWith(`${folder}/`) ? path.slice(folder.length + 1) : [],
    ),
});
const carried = (plan: ReturnType<typeof planAccess>): string[] =>
  plan.hba.slice(1, -1).map(({ text }) => text);

test('writes out included files, and keeps quotation marks', async () => {
  const files = filesOf({
    '/etc/hba.conf': `# comment
host "all","a ""b"" #c"  @admins,+staff \\
   10.0.0.0 255.0.0.0 md5 # comment\r
include_if_exists absent.conf
include_dir "more d"
local all all peer
host all "@x" all ident map=os`,
    '/etc/admins': 'ann, bob # comment\n@/others',
    '/others': '"C D"',
    '/etc/more d/2.conf': 'hostssl all all all cert',
    '/etc/more d/1.conf': 'include ../last',
    '/etc/more d/.hidden.conf': 'wrong',
    '/etc/last': 'host replication all ::1/128 trust',
  });
  const plan = planAccess(await readRules(files, '/etc/hba.conf'), linesOf('os /^(.*)$ \\1'));
  expect(carried(plan)).toEqual([
    'host "all","a ""b"" #c" ann,bob,"C D",+staff 10.0.0.0 255.0.0.0 md5',
    'host replication all ::1/128 trust',
    'hostssl all all all cert',
    'host all "@x" all ident map=os',
  ]);
  expect(plan).toMatchObject({
    ident: [{ text: 'os /^(.*)$ \\1' }],
    methods: ['md5', 'trust', 'cert', 'ident'],
    admitsLocal: true,
    checksClients: true,
    obstacles: [],
  });
  expect(plan.hba.at(-1)!.text).toBe('host all all all reject');
});

test.each([
  [{ '/a': 'include /a' }, /too deeply/],
  [{ '/a': 'local all @b peer' }, /\/b on the source does not exist/],
])('refuses the files %j', (texts, message) =>
  expect(readRules(filesOf(texts), '/a')).rejects.toThrow(message),
);

test.each([
  ['host all all all ldap ldapserver=x ldapbindpasswd="hunter2 x"', ['host all all all reject']],
  ['host all all all ldap ldapserver=x "ldapbindpasswd=hunter2"', ['host all all all reject']],
  [
    'host all all all radius radiusservers=a radiussecrets="hunter2,b"',
    ['host all all all reject'],
  ],
  ['host all all all ldap ldapserver=x ldapbindpassword=hunter2', []],
  ['host all ldap ldapbindpasswd=hunter2 x', []],
])('keeps the secret of `%s` out of everything', (rule, rules) => {
  const plan = planAccess(linesOf(rule), []);
  expect(carried(plan)).toEqual(rules);
  expect(plan.obstacles).toHaveLength(1);
  expect(JSON.stringify(plan)).not.toContain('hunter2');
});

test.each([
  ['host all all 127.0.0.1/32 md5', false],
  ['host all all 0.0.0.0/0 reject', false],
  ['hostssl all all all md5', false],
  ['host all all 10.0.0.0/8 md5', true],
  ['hostnossl all all samenet md5', true],
])('`%s` admits other machines without TLS: %s', (rule, admits) =>
  expect(planAccess(linesOf(rule), []).admitsPlain).toBe(admits),
);

test.each([
  ['host all all 10.0.0.0/8 md5', false],
  ['hostssl replication ann all md5', false],
  ['host all all 10.0.0.0/8 reject', true],
  ['hostssl all all all md5', true],
  ['host shop report all md5', true],
])('whether `%s` restricts clients is %s', (rule, restricts) => {
  expect(planAccess(linesOf(rule), [])).toMatchObject({ restricts });
});
