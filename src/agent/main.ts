/**
 * The agent's program: `main.js --home DIR --cluster NAME --host NAME [--replace | --take-over]`.
 * With either option it replaces a running agent. `--replace` is for systemd units, and tells
 * `pgorbit up` that the agent is restarted when it exits. The agent exits on SIGTERM and SIGINT; its
 * members keep running. On SIGUSR2 it hands over and shuts them down first. An agent that runs in
 * the background, and not in a unit, has a keeper.
 */
import { parseArgs } from 'node:util';
import { runAgent } from './process/run.ts';
import { openJournal } from './process/unit.ts';
import { PgorbitError, toReport } from '../system/errors.ts';
import { createLog } from '../system/log.ts';
import { isSupportedNode, REQUIRED_NODE } from '../system/node-version.ts';
import { leadsSession } from '../system/proc.ts';
import { guardSearchPaths } from '../system/paths/search-path.ts';
import { useOwnUmask } from '../system/umask.ts';

guardSearchPaths(process.env);
useOwnUmask();

const { values } = parseArgs({
  options: {
    home: { type: 'string' },
    cluster: { type: 'string' },
    host: { type: 'string' },
    replace: { type: 'boolean' },
    'take-over': { type: 'boolean' },
  },
});
const log = createLog({ fields: { host: values.host }, background: true });
const journal = openJournal();

try {
  const { home, cluster, host } = values;
  const replace = values.replace === true || values['take-over'] === true;
  if (home === undefined || cluster === undefined || host === undefined)
    throw new PgorbitError('usage', 'an agent needs --home, --cluster and --host');
  if (!isSupportedNode(process.version))
    throw new PgorbitError(
      'unsafe',
      `pgorbit needs ${REQUIRED_NODE}; ${process.execPath} is ${process.versions.node}`,
      { hint: 'install it, and run `pgorbit agent install-service --now` with it' },
    );
  const kept = values.replace !== true && leadsSession(process.pid);
  process.exitCode = await runAgent({ home, cluster, host, replace, kept, log, journal });
} catch (error) {
  log.error(
    { err: error, ...(error instanceof PgorbitError ? { hint: error.hint } : {}) },
    'the agent could not start',
  );
  journal?.('error', `the agent could not start: ${toReport(error).message}`);
  process.exit(1);
}
