/** Rules for pg_hba.conf, for tests of our own checks and of PostgreSQL's. */
export const VALID = [
  'local all all peer map=staff',
  'host all all 10.0.0.0/8 scram-sha-256',
  'host shop,billing +staff,"Eve, too" 10.0.0.0 255.0.0.0 md5',
  'host sameuser, postgres all ::1/128 reject',
  'hostssl replication barman db1.example.org cert map=staff clientname=DN',
  'hostssl all all samenet scram-sha-256 clientcert=verify-full',
  'host all "a#b" .example.org trust',
  'host all all 0.0.0.0/0 radius radiusservers="10.0.0.1" radiussecrets=secret',
];
/** Invalid rules, each with the message that checkHbaRule() returns for it. */
export const INVALID: [rule: string, message: string][] = [
  ['', 'the rule is empty'],
  ['hots all all all trust', '`hots` is not a connection type'],
  ['host all all', 'the rule has no address'],
  ['host all all all', 'the rule has no authentication method'],
  ['host all all 10.0.0.1 trust', '`trust` is not a valid mask for 10.0.0.1'],
  ['host all all 10.0.0.0/33 trust', '`10.0.0.0/33` is not a valid address'],
  ['host all all all scram', '`scram` is not an authentication method'],
  ['host all all all peer', '`peer` works only with `local`'],
  ['host all all all cert', '`cert` works only with `hostssl`'],
  ['local all all gss', '`gss` does not work with `local`'],
  ['host all all all trust map=staff', '`map=staff` is not an option of `host` with `trust`'],
  ['host all all all ldap', '`ldap` needs the option `ldapserver`'],
];
