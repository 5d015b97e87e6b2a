/**
 * The supervisor of a PgBouncer: `node main.js supervisor.json`, with the file of a router. SIGTERM
 * ends PgBouncer at once, and SIGINT after its transactions. If the supervisor is killed, PgBouncer
 * goes on, and the next one takes it over. That is also how a new configuration is applied.
 */
import { dirname } from 'node:path';
import { decodeText } from '../../contract/format.ts';
import { decodeConfig, SUPERVISOR_FILE } from '../../contract/router.ts';
import { readyLine } from '../../router/index.ts';
import { inheritBook } from '../../system/addresses.ts';
import { endWith, log } from '../../system/companion-log.ts';
import { claimFolder } from '../../system/companion.ts';
import { PgorbitError } from '../../system/errors.ts';
import { postgresOsUser } from '../../system/os-user.ts';
import { readFileSync } from '../../system/paths/fs.ts';
import { ownFolder } from '../../system/paths/walk.ts';
import { inheritReserve, withRoom } from '../../system/reserve.ts';
import { readState } from './state.ts';
import { Supervisor } from './supervisor.ts';

const LINE_BYTES = 8192;

async function run(file = ''): Promise<void> {
  const config = decodeConfig(decodeText(SUPERVISOR_FILE, readFileSync(file), file));
  if (config.kind !== 'pgbouncer')
    throw new PgorbitError('usage', `${file} is not that of a PgBouncer`);
  const dir = dirname(file);
  const lock = await claimFolder(ownFolder(dir), 'PgBouncer supervisor');
  const place = { dir, program: config.worker[0]!, user: await postgresOsUser() };
  const supervisor = new Supervisor(config, place, (await readState(dir)).process);
  let released: Promise<void> | undefined;
  const stop = async (drain: boolean): Promise<void> => {
    await supervisor.stop(drain);
    await (released ??= lock.release());
    process.exit();
  };
  for (const signal of ['SIGTERM', 'SIGINT'])
    process.on(signal, () => void stop(signal === 'SIGINT').catch(endWith));
  // The agent waits for this line.
  await withRoom(dir, LINE_BYTES, async () => log('info', readyLine(process.pid)));
}

inheritReserve();
inheritBook();
run(process.argv[2]).catch(endWith);
