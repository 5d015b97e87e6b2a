/** Command line options that select a backup repository and the backups in it. */
import { Option } from 'commander';
import { formatId, parseId } from '../backup/mistakes/id.ts';
import { useJobs } from '../backup/pack/pool.ts';
import type { Command } from './command.ts';
import { parseCompression } from '../manifest/units.ts';
import { PgorbitError } from '../system/errors.ts';
import { parseCount } from './quantities.ts';

const MOST_JOBS = 64;

/**
 * Adds `--repo`, and the options for an S3 store. There is no option for the S3 keys,
 * because every user of the machine can read the command line of a process.
 */
export function repositoryOptions(
  command: Command,
  former: 'to' | 'from' | null,
  otherwise = ', or else the archive of the manifest',
): Command {
  command.option(
    '--repo <repository>',
    `a folder, or s3://BUCKET/PREFIX (default: PGORBIT_BACKUPS${otherwise})`,
  );
  if (former !== null) command.formerly(former);
  return command
    .option(
      '--key-file <file>',
      "the key of an encrypted repository (default: the manifest's key_file, or PGORBIT_BACKUP_KEY_FILE)",
    )
    .option(
      '--s3-endpoint <url>',
      'the server of an S3 store (default: that of the environment or of --s3-config, or else AWS)',
    )
    .option(
      '--s3-region <name>',
      'the region of the S3 store (default: that of the environment or of --s3-config, or else us-east-1)',
    )
    .option(
      '--s3-config <file>',
      'a YAML file with the mode 0600 and settings such as endpoint, accessKeyId and secretAccessKey (default: PGORBIT_S3_CONFIG, or s3.yaml in PGORBIT_HOME)',
    );
}

/** Adds `--repo`, the options for an S3 store, and `--group`. */
export function storedOptions(command: Command): Command {
  return repositoryOptions(command, 'from').option(
    '--group <name>',
    'the group (default: the only one that has backups)',
  );
}

/** Adds `--jobs`, which takes effect when it is parsed. */
export function jobsOption(command: Command): Command {
  return command.option(
    '-j, --jobs <count>',
    'the number of threads that pack or unpack a bundled backup (default: one for each core, up to 4)',
    (text) => {
      const count = parseCount(text, '--jobs', 1, MOST_JOBS);
      useJobs(count);
      return count;
    },
  );
}

/** Adds `--compress`. */
export function compressOption(command: Command, otherwise: string): Command {
  return command.option(
    '--compress <method>',
    `zstd, zstd:LEVEL from 1 to 19, or none (default: ${otherwise})`,
  );
}

/** The level that `--compress` names; null for none, undefined without the option. Throws `usage`. */
export function levelOf(compress: string | undefined): number | null | undefined {
  const level = compress === undefined ? undefined : parseCompression(compress);
  if (level === null)
    throw new PgorbitError('usage', `--compress is ${JSON.stringify(compress)}`, {
      hint: 'it may be zstd, a level from zstd:1 to zstd:19, or none',
    });
  return level === 0 ? null : level;
}

/** Adds `--before`, which can't be combined with the `others`. */
export function beforeOption(command: Command, ...others: string[]): Command {
  return command.addOption(
    new Option(
      '--before <id>',
      'instead of --at: restore to just before this transaction, which `pgorbit undo ls` lists',
    )
      .argParser((text) => formatId(parseId(text)))
      .conflicts(others),
  );
}
