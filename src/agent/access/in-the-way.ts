/** Finds the connected clients that a member would refuse after the cluster is tightened. */
import { admitsHosts, hasProxy, needsCoordinator, routedRules } from '../../engine/routed-rules.ts';
import type { Sql } from '../../engine/sql.ts';
import { asksPassword, demandsTls, tightened } from '../../manifest/access.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { isUndoRole } from '../../model/top.ts';
import { AccessRules, type Catalog, type Stranger } from '../../router/index.ts';
import { isLocal } from '../../wire/remote-tls.ts';

export interface Client extends Stranger {
  pid: number;
  hasCertificate: boolean;
}

/** Those on Unix sockets are not concerned. */
export const clientsOf = (sql: Sql): Promise<Client[]> =>
  sql.query<Client>(
    `select pid, usename as user, coalesce(datname, '') as database, host(client_addr) as address,
       ssl as "isEncrypted", datname is null as replicates, client_dn is not null as "hasCertificate"
     from pg_stat_activity join pg_stat_ssl using (pid)
     where client_addr is not null and usename is not null`,
  );

export function catalogOf(sql: Sql): Catalog {
  const holds = async (text: string, ...values: string[]): Promise<boolean> =>
    (await sql.query<{ holds: boolean }>(`select ${text} as holds`, values))[0]!.holds;
  return {
    // Unlike pg_has_role(), the rules do not count a superuser as a member of every role.
    isMember: (user, role) =>
      holds(
        `exists (with recursive roles(oid) as (select oid from pg_roles where rolname = $1
           union select roleid from pg_auth_members, roles where member = roles.oid)
         select from roles join pg_roles using (oid) where rolname = $2)`,
        user,
        role,
      ),
    matches: (word, name) =>
      holds(
        `case when current_setting('server_version_num')::int < 160000 then $2::text = $1::text
           else $2::text collate "C" ~ substr($1::text, 2) end`,
        word,
        name,
      ),
  };
}

export interface Scene {
  spec: ClusterSpec;
  group: GroupSpec;
  /** That of the member. */
  address: string;
  superuser: string;
  /** The roles of pgorbit's own programs. */
  own: readonly string[];
  isOfHost: (address: string) => boolean;
  catalog: Catalog;
}

/** @returns what the client does, and how to allow it; null if it would be admitted as before */
export async function objectionTo(client: Client, scene: Scene): Promise<string | null> {
  const { spec, group } = scene;
  if (scene.own.includes(client.user) || isUndoRole(client.user)) return null;
  if (demandsTls(group, scene.address) && !client.isEncrypted && !isLocal(client.address))
    return 'without TLS (have it use TLS, or write `require_tls: false`)';
  if (group.usesCitus && client.hasCertificate) return null;
  const next = tightened(spec);
  const routed = routedRules(next, group);
  const own = routed && hasProxy(group) ? [] : (group.hba ?? []);
  const isOfHost = scene.isOfHost(client.address);
  const ruleIn = (rules: readonly string[]) =>
    new AccessRules(rules, scene.catalog).ruleFor(client);
  if ((await ruleIn(own)) !== undefined) return null;
  const rule = await ruleIn(routed?.hba ?? []);
  if (rule !== undefined)
    return spec.enforceHba === true ||
      (hasProxy(group) && !isOfHost) ||
      asksPassword(rule) ||
      rule.method === 'trust'
      ? null
      : 'against the rules (admit it in `pg_hba`, or write `enforce_pg_hba`)';
  const isAdmitted =
    !needsCoordinator(group) ||
    client.user === scene.superuser ||
    (isOfHost && admitsHosts(next, routed?.byCertificate === true));
  return isAdmitted ? null : 'past the coordinators (have it use one, or admit it in `pg_hba`)';
}
