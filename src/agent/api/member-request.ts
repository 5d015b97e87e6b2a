/**
 * Carries out operations on members for database superusers, who ask by `ALTER SYSTEM DMA` or
 * `ALTER NODE`. The request comes from a router of this host, which has no rights of its own in the
 * cluster.
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import { callFor } from '../../decide/cluster/member-operation.ts';
import { routerAuthority, userCertificate } from '../../engine/node-certificate.ts';
import { needsCoordinator, routedRules } from '../../engine/routed-rules.ts';
import { SqlSession } from '../../engine/sql.ts';
import { within } from '../../sharding/index.ts';
import { parseVerifier, SCRAM_SHA_256 } from '../../wire/scram.ts';
import { ownAccounts } from '../../model/adoption.ts';
import { remoteTlsOf } from '../../engine/server-tls.ts';
import type { GroupStatus } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { superuserRequest, type MemberRequest } from '../../model/requests.ts';
import { ClientConnection, UpstreamError } from '../../wire/client.ts';
import { ADMIN } from '../../common/identity/ca.ts';
import type { CallContext } from '../rpc/server.ts';
import type { Needs } from '../needs.ts';

type Asked = Needs<'call' | 'log' | 'view' | 'members' | 'credentials'>;

const LOGIN_MS = 5_000;
const POLL_MS = 200;
const VERIFIER_OF_SUPERUSER = `select rolpassword as verifier from pg_authid
  where rolname = $1 and rolsuper and rolcanlogin and coalesce(rolvaliduntil > now(), true)
    and starts_with(rolpassword, '${SCRAM_SHA_256}')`;

const notSuperuser = (): PgorbitError =>
  new PgorbitError('permission', 'must be superuser to change the members of a group');

/** SCRAM stores the hash of the client's key. */
const isKeyOf = (clientKey: string, verifier: string): boolean =>
  timingSafeEqual(
    createHash('sha256').update(clientKey, 'base64').digest(),
    parseVerifier(verifier).storedKey,
  );

/** Carries out a MemberRequest, given as JSON, if its user is a superuser. */
export async function carryOutRequest(
  agent: Asked,
  request: string,
  signal: AbortSignal,
): Promise<void> {
  const { operation, ...asked } = superuserRequest.parse(JSON.parse(request));
  const context: CallContext = {
    caller: ADMIN,
    by: `${asked.user} (SQL)`,
    via: null,
    certificate: null,
    signal,
  };
  const groupNow = async (): Promise<GroupStatus> => {
    const { groups } = await agent.call('GET /v1/status', {}, context);
    const group = groups.find(({ name }) => name === asked.group);
    if (group !== undefined) return group;
    throw new PgorbitError('no-such-group', `the cluster has no group ${asked.group}`);
  };
  const group = await groupNow();
  await requireSuperuser(agent, group, asked);
  const call = callFor(operation, group, agent.view.cluster!.document.spec);
  agent.log.info({ user: asked.user, ...call }, 'a superuser changes the cluster by SQL');
  if ('edit' in call) return void (await agent.call('POST /v1/edit', call.edit, context));
  const { id } = await agent.call('POST /v1/operate', call.operate, context);
  for (;;) {
    const result = (await groupNow()).results.find((one) => one.id === id);
    if (result?.ok === true) return;
    if (result !== undefined) throw new PgorbitError('operation-failed', result.message);
    await sleep(POLL_MS, signal);
  }
}

/**
 * Checks that the user is a superuser, and that a server of the group knows the user's SCRAM keys.
 * The primary is tried first, because the roles on a replica may be out of date.
 */
async function requireSuperuser(
  { view, members, credentials }: Asked,
  { name, primary, members: all }: GroupStatus,
  { user, clientKey, serverKey }: Omit<MemberRequest, 'operation'>,
): Promise<void> {
  const { spec } = view.cluster!.document;
  const group = spec.groups[name]!;
  const remoteTls = remoteTlsOf(group, credentials.identity.ca);
  const showsCertificate =
    needsCoordinator(group) && routedRules(spec, group)?.byCertificate === true;
  const servers = all
    .filter(({ role }) => role !== 'logger')
    .sort((a, b) => Number(b.name === primary) - Number(a.name === primary));
  let last: unknown = null;
  for (const { name: member, address, port } of servers)
    try {
      const host = members.socketDirOf(name, member) ?? address;
      // Over TLS, a node of Citus admits a user by the nodes' certificate alone, which would prove nothing.
      if (group.usesCitus) {
        const { agent } = ownAccounts(view.secrets!);
        const login = { host, port, ...agent, remoteTls, connectTimeoutMs: LOGIN_MS };
        const [found] = await within(new SqlSession({ ...login, database: 'postgres' }), (sql) =>
          sql.query<{ verifier: string }>(VERIFIER_OF_SUPERUSER, [user]),
        );
        if (found !== undefined && isKeyOf(clientKey, found.verifier)) return;
        throw notSuperuser();
      }
      const connection = await ClientConnection.connect({
        host,
        port,
        user,
        keys: {
          clientKey: Buffer.from(clientKey, 'base64'),
          serverKey: Buffer.from(serverKey, 'base64'),
        },
        applicationName: 'pgorbit agent',
        parameters: { database: 'postgres' },
        remoteTls,
        // Only a coordinator's certificate lets another superuser in.
        ...(showsCertificate &&
          members.socketDirOf(name, member) === null && {
            tls: {
              ...remoteTls!,
              ...userCertificate(routerAuthority(ownAccounts(view.secrets!)).key, user),
              host: address,
            },
            needsScram: true,
          }),
        timeoutMs: LOGIN_MS,
      });
      connection.destroy();
      if (connection.parameters.get('is_superuser') === 'on') return;
      throw notSuperuser();
    } catch (error) {
      if (error instanceof UpstreamError || (error as PgorbitError).code === 'permission')
        throw error;
      last = error;
    }
  throw last;
}
