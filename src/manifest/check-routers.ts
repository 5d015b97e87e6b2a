/** Checks the limits and certificates of a group's routers, and what its PgBouncer is to do. */
import { PROXY_KEYS } from '../contract/proxies.ts';
import { checkHbaRule } from '../engine/access-rules.ts';
import { pgBouncerRules } from '../engine/pgbouncer-rules.ts';
import { serverTls } from '../engine/server-tls.ts';
import type { GroupInput } from './check-input.ts';
import { inKey, inValue, valueAt, type Problems } from './problem.ts';

/** PostgreSQL truncates longer names. */
const NAME_BYTES = 63;

export function* checkLimits({ group, at }: GroupInput): Problems {
  for (const { kind, name } of group.router?.limits ?? [])
    if (name === '' || Buffer.byteLength(name) > NAME_BYTES)
      yield inKey(
        [...at, 'router', `${kind}s`, name],
        `no ${kind} can have this name`,
        `1 to ${NAME_BYTES} bytes`,
      );
}

export function* checkCertificates({ raw, group, at }: GroupInput): Problems {
  for (const key of PROXY_KEYS) {
    const files = ['ssl_cert_file', 'ssl_key_file'];
    const [given, other] = files.filter((one) => valueAt(raw, [...at, key, one]) !== undefined);
    if (given === undefined) continue;
    const path = [...at, key, given];
    if (other === undefined)
      yield inKey(path, 'a certificate needs its key', 'both `ssl_cert_file` and `ssl_key_file`');
    else if (serverTls(group.settings) === 'off')
      yield inKey(path, 'the group has turned TLS off', 'no `ssl: off` in its `settings`');
  }
}

/** The keys of `pgbouncer` that take the place of its own settings. */
const KEYS: ReadonlyMap<string, string> = new Map([
  ['listen_port', 'port'],
  ['pool_mode', 'mode'],
  ['default_pool_size', 'connections'],
  ['max_db_connections', 'connections'],
  ['max_client_conn', 'clients'],
  ['query_wait_timeout', 'wait'],
  ['client_tls_cert_file', 'ssl_cert_file'],
  ['client_tls_key_file', 'ssl_key_file'],
]);
/** These decide who may log in, or how pgorbit runs PgBouncer. */
const MANAGED =
  /^(?:auth_|unix_socket_|(?:admin|stats)_users$|user$|listen_addr$|(?:pid|log|conf)file$|so_reuseport$|peer_id$|\w+_tls_(?:sslmode|\w+_file)$)/;

export function* checkPgBouncer({ group, at, isValid }: GroupInput): Problems {
  const { pgbouncer, sharding, isDatanode, hba = [] } = group;
  const own = [...at, 'pgbouncer'];
  if (pgbouncer === undefined || !isValid(...own)) return;
  if (sharding !== undefined || isDatanode === true)
    yield inKey(
      own,
      'PgBouncer would lead past the coordinators of a sharded cluster',
      'no `pgbouncer`; coordinators share their connections themselves',
    );
  for (const [name, value] of Object.entries(pgbouncer.settings)) {
    const path = [...own, 'settings', name];
    if (KEYS.has(name))
      yield inKey(
        path,
        `pgorbit sets \`${name}\``,
        `the key \`${KEYS.get(name)}\` of \`pgbouncer\``,
      );
    else if (MANAGED.test(name)) yield inKey(path, `pgorbit sets \`${name}\``, 'another setting');
    else if (!/^[a-z][a-z0-9_]*$/.test(name))
      yield inKey(path, 'this is no setting of PgBouncer', 'a name in lower case');
    if (/\p{Cc}/u.test(value)) yield inValue(path, 'the value has control characters', 'one line');
  }
  for (const id of Object.keys(pgbouncer.cves ?? {}))
    if (!/^CVE-\d{4}-\d{4,}$/.test(id))
      yield inKey([...own, 'cves', id], 'this is no CVE ID', 'one such as `CVE-2026-107350`');
  if (!isValid(...at, 'pg_hba')) return;
  for (const [i, line] of hba.entries()) {
    const rules = checkHbaRule(line) === null ? pgBouncerRules(line) : [];
    if ('obstacle' in rules)
      yield inValue(
        [...at, 'pg_hba', i],
        `PgBouncer cannot apply this rule, because it has ${rules.obstacle}`,
        'names of databases and roles, an IP address or `all`, and a password or `reject`; or a `router` in place of `pgbouncer`',
      );
  }
}
