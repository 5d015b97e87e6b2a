/** The settings and the files with which a branch's server admits clients. */
import { join } from 'node:path';
import type { Copy, CopyStart } from '../../backup/copy/copy.ts';
import { activeLibraries } from '../../engine/extensions.ts';
import type { BranchFile } from '../../contract/copies.ts';
import { engineOfCluster } from '../../engine/builds/chosen.ts';
import type { Engine } from '../../engine/find.ts';
import { serverTls, type ServerTls } from '../../engine/server-tls.ts';
import { inSession, SqlSession } from '../../engine/sql.ts';
import { listenAddresses } from '../../system/addresses.ts';
import { readText } from '../../system/durable.ts';
import { cleanEnvironment } from '../../system/environment.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { sendSignal } from '../../system/proc.ts';
import { run } from '../../system/programs.ts';
import { reach } from '../../system/reach.ts';
import { isLocal } from '../../wire/remote-tls.ts';
import { credentialFiles, writeCredentials } from '../postgres/credential-files.ts';
import { accountOn, branchHba } from './access.ts';
import type { BranchContext } from './context.ts';
import { BRANCH_OPERATOR } from '../../model/branch.ts';
import { setUpOperator } from './operator.ts';

const POLL_MS = 10;
const RELOAD_MS = 60_000;

export function addressOf(context: BranchContext): string {
  return context.documents().document.spec.hosts[context.host]?.address ?? '';
}

/** Nothing on a loopback address needs TLS. */
function tlsOf(context: BranchContext, { group }: BranchFile): ServerTls {
  const settings = context.documents().document.spec.groups[group]?.settings ?? {};
  const kind = serverTls(settings);
  return kind === 'cluster' && isLocal(addressOf(context)) ? 'off' : kind;
}

/** A branch follows the group's build, but stays behind at a major upgrade. */
async function engineFor(context: BranchContext, { group, engine }: BranchFile): Promise<Engine> {
  const present = await context.engine(group);
  return engine === undefined || engine.version === present.major
    ? present
    : engineOfCluster(engine, context);
}

/** Prepares the files that the server reads at its start. */
export async function startOf(
  context: BranchContext,
  file: BranchFile,
  copy: Copy,
): Promise<CopyStart> {
  const engine = await engineFor(context, file);
  const tls = tlsOf(context, file);
  await copy.prepare();
  await renewCertificate(context, file, copy);
  const files = credentialFiles(await reach(copy.place.runDir, copy.account.user));
  return {
    engine,
    superuser: context.documents().secrets.agent.user,
    listen: { addresses: await listenAddresses(addressOf(context)), port: file.port },
    settings: {
      cluster_name: `branch ${file.name}`,
      ...(engine.major >= 17 && { allow_alter_system: 'on' }),
      ...((await mayBeParallel(engine, copy)) && { max_worker_processes: '8' }),
      ...(tls !== 'off' && { ssl: 'on', ssl_ca_file: '' }),
      ...(tls === 'cluster' && { ssl_cert_file: files.certificate, ssl_key_file: files.key }),
    },
  };
}

/** Asks PostgreSQL, because any of the copy's configuration files may name a library. */
async function mayBeParallel(
  { bin }: Engine,
  { account: { user }, dataDir }: Copy,
): Promise<boolean> {
  return run(
    join(await reach(bin, user), 'postgres'),
    ['-C', 'shared_preload_libraries', '-D', await reach(dataDir, user)],
    {
      cwd: '/',
      env: cleanEnvironment(),
      timeout: 60_000,
      ...(user && { uid: user.uid, gid: user.gid }),
    },
  ).then(
    ({ stdout }) => activeLibraries(stdout).length === 0,
    () => false,
  );
}

/** @returns whether it has changed */
async function renewCertificate(
  context: BranchContext,
  file: BranchFile,
  copy: Copy,
): Promise<boolean> {
  if (tlsOf(context, file) !== 'cluster') return false;
  const own = context.serverCertificate();
  if (own === null)
    throw new PgorbitError('operation-failed', `host ${context.host} has no certificate yet`, {
      hint: 'try again in a moment',
    });
  const { runDir } = copy.place;
  if ((await readText(credentialFiles(runDir).certificate)) === own.cert) return false;
  await writeCredentials(runDir, { key: own.key, certificate: own.cert }, copy.account.user);
  return true;
}

/**
 * Writes the rules for clients and the certificate, and has a running server read them. Call it only
 * when the passwords have been replaced.
 */
export async function admitClients(
  context: BranchContext,
  file: BranchFile,
  copy: Copy,
): Promise<void> {
  const { document, secrets } = context.documents();
  const group = document.spec.groups[file.group];
  const tls = group?.requireTls !== false && tlsOf(context, file) !== 'off';
  const changed = [
    await copy.admit(
      branchHba(
        group?.hba ?? [],
        secrets.agent.user,
        tls,
        secrets.superuser.user,
        document.spec.strictAccess === true,
      ),
    ),
    await renewCertificate(context, file, copy),
  ];
  if (changed.includes(true) && copy.pid !== null) sendSignal(copy.pid, 'SIGHUP');
}

/** Waits until the server has read the rules of admitClients(), and accepts the new passwords. */
export async function awaitAdmission(
  { secret }: BranchFile,
  copy: Copy,
  { superuser, engine }: CopyStart,
): Promise<void> {
  const sql = new SqlSession({
    ...copy.socket,
    ...accountOn(secret, superuser),
    connectTimeoutMs: RELOAD_MS,
    major: engine.major,
  });
  await inSession(sql, async () => {
    for (const end = performance.now() + RELOAD_MS; ; await sleep(POLL_MS)) {
      try {
        return void (await sql.query('select', [], { timeoutMs: RELOAD_MS }));
      } catch (error) {
        // With the former rules, the server asks for no password.
        if (!hasCode(error, 'unsafe') || performance.now() > end) throw error;
      }
    }
  });
}

/** Sets up the role of the console's operators on a server that admits clients. */
export async function admitOperator(
  context: BranchContext,
  file: BranchFile,
  copy: Copy,
): Promise<void> {
  const { major } = await engineFor(context, file);
  const connect = (database = 'postgres'): SqlSession =>
    new SqlSession({
      host: copy.socket.host,
      port: file.port,
      ...accountOn(file.secret, context.documents().secrets.agent.user),
      database,
      connectTimeoutMs: RELOAD_MS,
      major,
      settings: ['lock_timeout=10s', 'synchronous_commit=off', 'jit=off'],
    });
  await setUpOperator({ connect }, accountOn(file.secret, BRANCH_OPERATOR).password);
}
