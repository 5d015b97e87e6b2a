/** The structure of a group's `backup`; see schema.ts. */
import * as z from 'zod';
import { BACKUP } from './defaults.ts';
import { isSchedule, isTimezone, SCHEDULE_FORMS } from './schedule.ts';
import { integer, mapping, path, rate, shortOrMapping } from './schema-parts.ts';
import { parseCompression } from './units.ts';
import { MOST_REPOSITORIES } from '../model/backups.ts';

const checked = (isValid: (text: string) => boolean, error: string) =>
  z.string({ error }).refine(isValid, { error });

const schedule = (of: string) =>
  checked(isSchedule, SCHEDULE_FORMS).describe(`When ${of}: ${SCHEDULE_FORMS}.`);

const count = (of: string) =>
  integer(1, 36_500, 'a number from 1 to 36500').describe(of).optional();

const KEEP = 'a mapping such as `{ days: 14, monthly: 12 }`';
const Keep = mapping(KEEP, {
  days: count('Every moment of this many days can be restored.'),
  daily: count('The last backup of each of this many days is kept.'),
  weekly: count('The last backup of each of this many weeks is kept.'),
  monthly: count('The last backup of each of this many months is kept.'),
});

const query = checked((text) => text.trim() !== '', 'a query');
const testSchedule = schedule('the latest backup is restored and checked');
const Verify = shortOrMapping(testSchedule, 'a schedule, or `{ schedule, sql, database }`', {
  schedule: testSchedule,
  sql: z
    .union([query, z.array(query)], { error: 'a query, or a list of queries' })
    .describe('Queries that must succeed on the restored data. Default: none.')
    .optional(),
  database: checked((text) => text !== '', 'the name of a database')
    .describe('The database for `sql`. Default postgres.')
    .optional(),
});

const BACKUP_KEYS = {
  to: path(
    'a folder, or `s3://BUCKET/PREFIX`',
    'The repository, to which WAL is archived as well. Default: that of `archive`.',
  ).optional(),
  full: checked((text) => text === 'never' || isSchedule(text), `${SCHEDULE_FORMS}; or \`never\``)
    .describe(
      `When full backups are taken: ${SCHEDULE_FORMS}. never: only by hand. Default ${BACKUP.full}, as long as there is room.`,
    )
    .optional(),
  incremental: schedule('incremental backups are taken (PostgreSQL 17 and later)').optional(),
  timezone: checked(isTimezone, 'the name of a time zone: `Europe/Berlin`, `Asia/Shanghai`')
    .describe(`The time zone of the schedules and of \`keep\`. Default ${BACKUP.timezone}.`)
    .optional(),
  source: z
    .enum(['replica', 'primary'], { error: 'the role of the member to copy' })
    .describe(
      `The member to copy. replica: a sound replica, or the primary if there is none. Default ${BACKUP.source}.`,
    )
    .optional(),
  rate: rate('The maximum rate per second at which a backup is copied. Default: unlimited.'),
  keep: Keep.describe('What is kept; all else is deleted. Default: everything.').optional(),
  compression: checked(
    (text) => parseCompression(text) !== null,
    '`none`, `zstd`, or a level from `zstd:1` to `zstd:19`',
  )
    .describe(
      `How backups and WAL are compressed: none, zstd, or zstd:LEVEL from 1 to 19 (default ${BACKUP.zstdLevel}). Default none.`,
    )
    .optional(),
  bundle: z
    .boolean({ error: '`true` or `false`' })
    .describe('Whether the small files of a backup are stored together. Default false.')
    .optional(),
  key_file: path(
    'the path of a file',
    'The file with the key that encrypts backups and WAL, the same on all archiving hosts. Default: no encryption.',
  ).optional(),
  verify: Verify.describe('Scheduled test restores. Default: none.').optional(),
};

const ONE = 'a mapping such as `{ to: /srv/backups, full: daily 02:30 }`';
const COUNT = `a list of 1 to ${MOST_REPOSITORIES} repositories`;

/** @param archiveKeys those of a group's `archive`, apart from `to` */
export function backupOf<S extends z.core.$ZodLooseShape>(archiveKeys: S) {
  const entry = mapping(ONE, {
    ...BACKUP_KEYS,
    archive: mapping('`{ source, flush, hosts }`', archiveKeys)
      .describe('Only in a list: how WAL is archived to this repository.')
      .optional(),
  });
  const several = z.array(entry).min(1, { error: COUNT }).max(MOST_REPOSITORIES, { error: COUNT });
  return z.union([entry, several], { error: `${ONE}, or a list of them` });
}
