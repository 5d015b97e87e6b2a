/**
 * The agent's program: `main.js --home DIR --cluster NAME --host NAME [--replace]`. It exits on
 * SIGTERM and SIGINT; its members keep running.
 */
import { parseArgs } from 'node:util';
import { runAgent } from './process/run.ts';
import { PgorbitError } from '../system/errors.ts';
import { createLog } from '../system/log.ts';

const { values } = parseArgs({
  options: {
    home: { type: 'string' },
    cluster: { type: 'string' },
    host: { type: 'string' },
    replace: { type: 'boolean' },
  },
});
const log = createLog({ fields: { host: values.host } });

try {
  const { home, cluster, host, replace } = values;
  if (home === undefined || cluster === undefined || host === undefined)
    throw new PgorbitError('usage', 'an agent needs --home, --cluster and --host');
  process.exitCode = await runAgent({ home, cluster, host, replace: replace === true, log });
} catch (error) {
  log.error(
    { err: error, ...(error instanceof PgorbitError ? { hint: error.hint } : {}) },
    'the agent could not start',
  );
  process.exit(1);
}
