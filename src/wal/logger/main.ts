/**
 * The logger's program: `node main.js CONFIG.json`. It runs in a process of its own, so that its
 * synchronous fsync calls delay nothing else. The configuration file contains a LoggerFile as JSON.
 * It holds secrets and must have mode 0600.
 */
import { mkdirSync, readFileSync } from '../../system/paths/fs.ts';
import { giveUpRoot } from '../../system/give-up-root.ts';
import { claimFolder } from '../../system/companion.ts';
import { endWith, log } from '../../system/companion-log.ts';
import { messageOf, PgorbitError } from '../../system/errors.ts';
import { parseVerifier, verifiersOf } from '../../wire/scram.ts';
import { ControlServer } from './control.ts';
import { LOGGER_DEFAULTS, Logger } from './logger.ts';
import { LOGGER_FILE, type LoggerFile } from '../../contract/logger.ts';
import { decodeText } from '../../contract/format.ts';

function read(file: string): LoggerFile {
  try {
    return decodeText(LOGGER_FILE, readFileSync(file), 'it');
  } catch (error) {
    throw new PgorbitError(
      'usage',
      `cannot read the logger's configuration ${file}: ${messageOf(error)}`,
      { cause: error },
    );
  }
}

async function main(file: string | undefined): Promise<void> {
  if (file === undefined)
    throw new PgorbitError('usage', 'the logger needs the path of its configuration');
  const config = read(file);
  mkdirSync(config.dir, { recursive: true, mode: 0o700 });
  const lock = await claimFolder(config.dir, 'logger');
  const logger = await Logger.start({
    ...LOGGER_DEFAULTS,
    ...config,
    log,
    auth: {
      users: config.users
        ? verifiersOf(
            new Map(
              Object.entries(config.users).map(([user, text]) => [user, parseVerifier(text)]),
            ),
          )
        : null,
      get tls() {
        return read(file).tls;
      },
      get requireTls() {
        return read(file).requireTls === true;
      },
    },
    purge: { ...LOGGER_DEFAULTS.purge, ...config.purge },
  });
  const control = new ControlServer(config.control, logger);
  await control.listen();
  let stopping = false;
  const stop = (): void => {
    if (stopping) return;
    stopping = true;
    control
      .stop()
      .then(() => logger.stop())
      .then(() => lock.release())
      .catch((error: unknown) => {
        log('error', String(error));
        process.exitCode = 1;
      });
  };
  process.on('SIGTERM', stop);
  process.on('SIGINT', stop);
}

giveUpRoot();
main(process.argv[2]).catch(endWith);
