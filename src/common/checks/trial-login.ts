/** Logs in as an ordinary role to a temporary server, to see what some settings do to new clients. */
import { randomInt } from 'node:crypto';
import { tmpdir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { drawPassword } from '../../engine/accounts.ts';
import { openDataDirectory } from '../../engine/data-directory.ts';
import type { Engine } from '../../engine/find.ts';
import { PRIVATE_HBA } from '../../engine/isolation.ts';
import { PRIVATE_PORT, PrivateServer } from '../../engine/private-server.ts';
import { serverTls } from '../../engine/server-tls.ts';
import { postgresAccount } from '../../system/account.ts';
import { toReport } from '../../system/errors.ts';
import { removeTree } from '../../system/files.ts';
import { sleep } from '../../system/lifecycle.ts';
import { giveTo } from '../../system/os-user.ts';
import { mkdtemp, writeFile } from '../../system/paths/fs.ts';
import { socketIn } from '../../system/socket-folder.ts';
import { makeData } from '../../volume/data-folder.ts';
import { ClientConnection, UpstreamError, type ConnectOptions } from '../../wire/client.ts';
import { createAuthority } from '../identity/ca.ts';
import { findPort } from './ports.ts';

export type Settings = Readonly<Record<string, string>>;

/** The settings that can fail only when a client logs in. */
export const TRIED = /^(?:(?:session|local)_preload_libraries|client_encoding|ssl_\w+)$/;

const [SUPERUSER, CLIENT, LOOPBACK] = ['postgres', 'client', '127.0.0.1'];
const LOGIN_MS = 20_000;
const POLL_MS = 20;

/** A relative path leads into a member's data directory, so the trial has to do without that file. */
function triedOf(settings: Settings): Settings {
  const hasPair = ['ssl_cert_file', 'ssl_key_file'].every(
    (name) => !(name in settings) || isAbsolute(settings[name]!),
  );
  return Object.fromEntries(
    Object.entries(settings).filter(([name, value]) => {
      if (/^ssl_(cert|key)_file$/.test(name)) return hasPair;
      if (/^ssl_\w+_(file|dir)$/.test(name)) return isAbsolute(value);
      return TRIED.test(name) || name === 'dynamic_library_path';
    }),
  );
}

/** Waits while the server starts. */
async function logIn(
  options: Omit<ConnectOptions, 'applicationName' | 'timeoutMs'>,
): Promise<void> {
  const all = {
    ...options,
    applicationName: '',
    parameters: { database: 'postgres' },
    timeoutMs: LOGIN_MS,
  };
  for (const until = performance.now() + LOGIN_MS; ; await sleep(POLL_MS))
    try {
      return (await ClientConnection.connect(all)).destroy();
    } catch (error) {
      const isStarting = error instanceof UpstreamError && error.state === '57P03';
      if (!isStarting || performance.now() > until) throw error;
    }
}

const reasonOf = (error: unknown): string =>
  error instanceof UpstreamError
    ? error.error.message
    : toReport(error)
        .message.replace(/ \(data directory .*/, '')
        .trim();

/**
 * @returns why the login fails; null if it succeeds
 * @throws if the server does not even work without the settings
 */
export async function tryLogin(engine: Engine, settings: Settings): Promise<string | null> {
  const account = await postgresAccount();
  const top = await mkdtemp(join(tmpdir(), 'pgorbit-trial-'));
  const server = new PrivateServer();
  const fileWith = async (name: string, text: string): Promise<string> => {
    await writeFile(join(top, name), text, { mode: 0o600 });
    await giveTo(join(top, name), account.user);
    return join(top, name);
  };
  try {
    const [dataDir, logFile, password] = [join(top, 'data'), join(top, 'log'), drawPassword()];
    const socketDir = await socketIn(top, account.user);
    const hbaFile = await fileWith(
      'hba',
      `${PRIVATE_HBA}host all ${CLIENT} ${LOOPBACK}/32 scram-sha-256\n`,
    );
    const plan = { engine, account, dataDir, logFile, socketDir, hbaFile, superuser: SUPERUSER };
    const small = { shared_buffers: '1MB', fsync: 'off' };
    await makeData(top, account);
    await openDataDirectory(account, dataDir).initdb({ engine, superuser: SUPERUSER, password });
    await server.launch({ ...plan, port: PRIVATE_PORT, listen: [], settings: small });
    await logIn({ host: socketDir, port: PRIVATE_PORT, user: SUPERUSER });
    const sql = server.connect();
    await sql
      .query(`create role ${CLIENT} login password '${password}'`)
      .finally(() => sql.close());

    const tried = triedOf(settings);
    const usesTls =
      serverTls(settings) !== 'off' && Object.keys(tried).some((name) => name.startsWith('ssl_'));
    const { cert, key } = await createAuthority('trial');
    const tls = {
      ssl: 'on',
      ssl_cert_file: await fileWith('cert', cert),
      ssl_key_file: await fileWith('key', key),
    };
    const wish = { address: LOOPBACK, from: randomInt(20_000, 30_000), except: [], exactly: false };
    const port = usesTls ? (await findPort(wish))! : PRIVATE_PORT;
    const way = usesTls
      ? { host: LOOPBACK, password, tls: { rejectUnauthorized: false } }
      : { host: socketDir };
    const attempt = async (more: Settings): Promise<string | null> => {
      await server.stop('immediate');
      const all = { ...small, ...(usesTls && tls), ...tried, ...more };
      return server
        .launch({ ...plan, port, listen: usesTls ? [LOOPBACK] : [], settings: all })
        .then(() => logIn({ ...way, port, user: CLIENT }))
        .then(() => null, reasonOf);
    };
    // A library may need a shared one. Those come second, because they may need the real server.
    const why = await attempt({});
    const shared = settings['shared_preload_libraries'];
    if (why === null || shared === undefined) return why;
    return (await attempt({ shared_preload_libraries: shared })) === null ? null : why;
  } finally {
    await server.stop('immediate');
    await removeTree(top);
  }
}
