import { expect, it } from 'vitest';
import { shownRule, shownSetting } from './conceal.ts';

it.each([
  ['primary_conninfo', 'host=a sslpassword=hunter2'],
  ['archive_command', 'curl -u me:hunter2 -T %p x'],
  ['SSL_Passphrase_Command', 'echo hunter2'],
  ['app.settings.jwt_secret', 'hunter2'],
  ['anon.salt', 'hunter2'],
  ['app.url', 'https://me:hunter/2@example.com'],
  ['app.chat', 'https://example.com/services/T1/B2/hunter2hunter2hunter2'],
  ['app.options', '{"api_key": "hunter2"}'],
])('hides %s = %s', (name, value) => expect(shownSetting(name, value)).toBe('(not shown)'));

it.each([
  ['password_encryption', 'md5'],
  ['ssl_key_file', '/etc/key'],
  ['backup.key_file', '/etc/key'],
  ['log_line_prefix', '%m %u@%d '],
  ['archive_command', ''],
  ['app.site', 'https://a-shop-with-a-very-long-name.example.com/orders'],
])('shows %s = %s', (name, value) => expect(shownSetting(name, value)).toBe(value));

it.each([
  ['password  map=a', 'password  map=a'],
  ['ldap ldapbindpasswd="a ""b ldapx=c" ldapport=1', 'ldap ldapbindpasswd=(not shown) ldapport=1'],
  ['ldap "ldapbind"passwd=a b', 'ldap ldapbindpasswd=(not shown)'],
  ['ldap "ldapbindpasswd=a secret=b"', 'ldap ldapbindpasswd=(not shown)'],
  ['ldap ldapport=1,ldapbindpasswd=a', 'ldap ldapport=1,ldapbindpasswd=(not shown)'],
  ['ldap ldapurl=ldap://me:a@x/dc=y', 'ldap ldapurl=(not shown)'],
  ['radius radiussecrets=a, b', 'radius radiussecrets=(not shown)'],
])('shows the rule %s as %s', (rule, shown) => {
  expect(shownRule(`host "a b" all all ${rule}`)).toBe(`host "a b" all all ${shown}`);
});
