/** Command line options that select a backup repository and the backups in it. */
import type { Command } from './command.ts';
import type { PlaceOption } from '../control/backup/repository.ts';

/**
 * Adds `--to` or `--from`, and the options for an S3 store. There is no option for the S3 keys,
 * because every user of the machine can read the command line of a process.
 */
export function repositoryOptions(
  command: Command,
  option: PlaceOption,
  otherwise = ', else where the manifest has WAL archived',
): Command {
  return command
    .option(
      `${option} <repository>`,
      `a folder, or s3://BUCKET/PREFIX (default: PGORBIT_BACKUPS${otherwise})`,
    )
    .option('--s3-endpoint <url>', 'the server of an S3 store (default: AWS_ENDPOINT_URL, or AWS)')
    .option('--s3-region <name>', 'its region (default: AWS_REGION, or us-east-1)')
    .option(
      '--s3-config <file>',
      'a YAML document, mode 0600, with endpoint, region, style, accessKeyId, secretAccessKey (default: PGORBIT_S3_CONFIG, or s3.yaml in PGORBIT_HOME)',
    );
}

/** Adds `--from`, the options for an S3 store, and `--group`. */
export function storedOptions(command: Command): Command {
  return repositoryOptions(command, '--from').option(
    '--group <name>',
    'the group (default: the only one that has backups)',
  );
}
