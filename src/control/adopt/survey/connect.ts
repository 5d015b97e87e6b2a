/** Finds the server that a connection string means, and explains why it refuses pgorbit. */
import { foreignTarget, shownServer } from '../../../engine/foreign/server.ts';
import type { SourceServer } from '../../../model/adoption.ts';
import { hbaAddress } from '../../../engine/hba.ts';
import { quoteIdent } from '../../../engine/quote.ts';
import { inSession, SqlSession, TOO_MANY_CONNECTIONS } from '../../../engine/sql.ts';
import { OLDEST } from '../../../model/versions.ts';
import { errnoOf } from '../../../system/errors.ts';
import { UpstreamError } from '../../../wire/client.ts';
import { terminate } from '../../../wire/frontend.ts';
import { ReplicationClient } from '../../../wire/replication-client.ts';
import type { Obstacle } from './facts.ts';

const CONNECT_MS = 10_000;

/** A session that cannot write. */
export const sessionOn = (server: SourceServer, database = server.database): SqlSession =>
  new SqlSession({
    ...foreignTarget({ ...server, database }),
    connectTimeoutMs: CONNECT_MS,
    settings: ['default_transaction_read_only=on'],
  });

/** A session without settings of its own, which would hide those of the server. */
export const plainSessionOn = (server: SourceServer): SqlSession =>
  new SqlSession({ ...foreignTarget(server), connectTimeoutMs: CONNECT_MS, plain: true });

export interface Reached {
  server: SourceServer;
  major: number;
  version: string;
  isStandby: boolean;
  isSuperuser: boolean;
}

/** Works on every version. Each name has its schema, because search_path is the server's. */
const GREETING = `select pg_catalog.current_setting('server_version') as version,
  pg_catalog.pg_is_in_recovery() as standby, pg_catalog.current_setting('is_superuser') as superuser`;

async function greet(server: SourceServer): Promise<Reached> {
  const [row] = await inSession(plainSessionOn(server), (sql) =>
    sql.query<{ version: string; standby: boolean; superuser: string }>(GREETING),
  );
  const version = row!.version.split(' ')[0]!;
  const major = Number.parseInt(version, 10);
  return { server, major, version, isStandby: row!.standby, isSuperuser: row!.superuser === 'on' };
}

/** The agents keep a session in this database, so it should not be one that is copied or dropped. */
async function inPostgres(reached: Reached): Promise<Reached> {
  if (reached.server.database === 'postgres') return reached;
  return greet({ ...reached.server, database: 'postgres' }).catch(() => reached);
}

/** Explains a failed login. Pure. */
function loginObstacle(server: SourceServer, error: unknown): Obstacle {
  const said = error instanceof Error ? error.message || (errnoOf(error) ?? '') : String(error);
  const state = errnoOf(error) ?? '';
  const where = shownServer(server);
  if (state === '28P01' || /password must be|empty password/.test(said))
    return {
      kind: 'password',
      code: 'permission',
      message:
        server.password === ''
          ? `${where} asks for the password of ${server.user}, and none was given`
          : `${where} refuses the password of ${server.user}`,
      hint: 'give the right password in PGPASSWORD, in ~/.pgpass or in the URI',
    };
  if (/^(28000|3D000|42501|55000)$/.test(state))
    return {
      kind: 'login',
      code: 'permission',
      message: `${where} refuses the login: ${said}`,
      hint: "check the user and the database in the URI, and the source's pg_hba.conf",
    };
  return {
    kind: 'connection',
    code: 'host-unreachable',
    message: `cannot connect to ${where}: ${said}`,
    hint: /ssl|tls|certificate/i.test(said)
      ? 'check sslmode and sslrootcert in the URI'
      : 'check the host and the port in the URI, and listen_addresses on the source',
  };
}

/**
 * Connects to the first host that is a primary, or else to a standby.
 * @param hosts the result of candidatesOf()
 */
export async function reach(hosts: readonly SourceServer[][]): Promise<Reached | Obstacle[]> {
  let standby: Reached | null = null;
  const obstacles: Obstacle[] = [];
  for (const ways of hosts) {
    const failures: Obstacle[] = [];
    let reached: Reached | null = null;
    for (const server of ways) {
      reached = await greet(server).catch((error: unknown) => {
        failures.push(loginObstacle(server, error));
        return null;
      });
      // Another way would only add a failed login to the server's log, or another long wait.
      const last = failures.at(-1);
      if (reached !== null || last?.kind === 'password' || /timeout/.test(last!.message)) break;
    }
    if (reached?.isStandby === false) return inPostgres(reached);
    standby ??= reached;
    const telling = ['password', 'login'].map((kind) => failures.find((one) => one.kind === kind));
    if (reached === null) obstacles.push(telling[0] ?? telling[1] ?? failures.at(-1)!);
  }
  return standby ?? obstacles;
}

/** Opens a replication connection, as the copy will. Returns why that fails, or null. */
export async function replicationObstacle({ server, major }: Reached): Promise<Obstacle | null> {
  if (major < OLDEST) return null;
  try {
    const options = { ...foreignTarget(server), applicationName: 'pgorbit', timeoutMs: CONNECT_MS };
    const client = await ReplicationClient.connect(options);
    client.write(terminate());
    client.destroy();
    return null;
  } catch (error) {
    const state = error instanceof UpstreamError ? error.state : '';
    const said = error instanceof UpstreamError ? error.error.message : (error as Error).message;
    const message = `${shownServer(server)} refuses a replication connection: ${said}`;
    if (state === TOO_MANY_CONNECTIONS)
      return {
        kind: 'no-sender',
        code: 'operation-failed',
        message,
        hint: 'increase max_wal_senders on the source and restart it, or stop one of its standbys',
      };
    const client = /"([\da-f.:]+)"/.exec(said)?.[1];
    const user = /^[a-z_]\w*$/.test(server.user) ? server.user : quoteIdent(server.user);
    const rule = server.host.startsWith('/')
      ? `local replication ${user}`
      : `host replication ${user} ${client === undefined ? 'ADDRESS' : hbaAddress(client)}`;
    return {
      kind: 'replication',
      code: 'permission',
      message,
      hint: /pg_hba/.test(said)
        ? `add \`${rule} scram-sha-256\` to its pg_hba.conf (with Patroni: to its configuration), and reload it`
        : 'use a superuser that pg_hba.conf admits for replication',
    };
  }
}
