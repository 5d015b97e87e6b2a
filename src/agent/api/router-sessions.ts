/** Lists and signals the clients of a router on this host, in its database `pgorbit`. */
import type { RouterRunner } from '../../members/router/runner.ts';
import type { Account } from '../../model/spec.ts';
import { OWN_ROLES, type RouterLook, type SessionTarget, type Signal } from '../../model/top.ts';
import { ADMIN_DATABASE } from '../../router/index.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { ClientConnection } from '../../wire/client.ts';
import { query } from '../../wire/frontend.ts';
import { show } from '../monitoring/sources.ts';

const LIMIT_MS = 8_000;

async function ask<T>(
  connecting: Promise<ClientConnection | null>,
  work: (connection: ClientConnection) => Promise<T>,
): Promise<T> {
  let connection: ClientConnection | null = null;
  const timer = setTimeout(() => connection?.destroy(), LIMIT_MS);
  try {
    connection = await connecting;
    if (connection === null) throw new Error('the router does not run');
    return await work(connection);
  } catch (cause) {
    throw new PgorbitError('operation-failed', (cause as Error).message, {
      hint: 'see `pgorbit status`',
      cause,
    });
  } finally {
    clearTimeout(timer);
    connection?.end();
  }
}

const clientsOn = async (connection: ClientConnection): Promise<RouterLook['clients']> =>
  (await show(connection, 'CLIENTS')).map((row) => ({
    pid: Number(row['pid']),
    started: row['connect_time']!,
    user: row['user']!,
    database: row['database']!,
    application: row['application_name']!,
    address: row['address']!,
    port: Number(row['port']),
    state: row['state']!,
    waitedMs: Math.round(Number(row['wait_us']) / 1000),
  }));

export const lookAtRouter = (router: RouterRunner, withClients: boolean): Promise<RouterLook> =>
  ask(router.connect(ADMIN_DATABASE), async (connection) => {
    const rows = await show(connection, 'PROCESSES');
    if (rows.some((row) => row['server_pid'] === null))
      throw new Error('a worker of an earlier release still serves clients');
    return {
      processes: rows.map((row) => ({
        group: row['group']!,
        member: row['member']!,
        pid: Number(row['server_pid']),
        client: row['client_pid'] === null ? null : Number(row['client_pid']),
      })),
      clients: withClients ? await clientsOn(connection) : [],
    };
  });

/**
 * The router itself sends the signal, because only it knows which connection the client has now.
 * @returns undefined if there is no such client
 */
export const signalClient = (
  router: RouterRunner,
  superuser: Account,
  { pid, started }: SessionTarget,
  signal: Signal,
): Promise<RouterLook['clients'][number] | undefined> =>
  ask(router.connectAs(superuser, ADMIN_DATABASE), async (connection) => {
    const [client, other] = (await clientsOn(connection)).filter((one) => one.pid === pid);
    // Each worker draws its IDs at random.
    if (other !== undefined) throw new Error(`two clients of the router have the ID ${pid}`);
    if (client?.started !== started || OWN_ROLES.includes(client.user)) return undefined;
    connection.write(query(`${signal === 'end' ? 'KILL' : 'CANCEL'}_CLIENT ${pid}`));
    return (await connection.next()).type === 'C' ? client : undefined;
  });
