/** Judges the survey of a primary: what prevents an upgrade, and what a person should know. Pure. */
import { MIGRATION_NOTE, REINDEX_NOTE, type UpgradeNote } from '../../model/upgrade.ts';
import { KEEPS_STATISTICS } from '../../model/versions.ts';
import { PgorbitError, type ErrorCode } from '../../system/errors.ts';
import { firstOf } from '../../system/first-of.ts';
import { describeMended } from '../builds/mended.ts';
import { CARRIES_LOGICAL, type Database, type Slot, type Survey } from './survey.ts';
import { movedWal, recloneNeeds, refusalOf, shortageOf } from '../../model/space.ts';
import type { Room } from './job.ts';

export interface Obstacle {
  code: ErrorCode;
  /** What is wrong, and what to do about it. It may have several lines. */
  text: string;
}

export interface Circumstances {
  oldMajor: number;
  newMajor: number;
  /** Whether the data are copied, and not cloned. */
  copies: boolean;
  /** Whether that is done in advance. */
  twin: boolean;
  /** Whether the new release is known to be older than the running one. */
  isOlderRelease: boolean;
  room: Room;
}

const MB = 2 ** 20;
const SHOWN = 10;

const mb = (bytes: number): string => `${Math.ceil(bytes / MB)} MB`;
const sum = (numbers: number[]): number => numbers.reduce((a, b) => a + b, 0);
const named = (things: readonly (string | { name: string })[]): string =>
  firstOf(
    things.map((one) => (typeof one === 'string' ? one : one.name)),
    SHOWN,
  );
const isLogical = ({ database }: Slot): boolean => database !== null;

/** @returns the sentence with the names, unless there are none */
const about = (things: Parameters<typeof named>[0], text: (names: string) => string): string[] =>
  things.length === 0 ? [] : [text(named(things))];

export function roomObstacles(survey: Survey, { copies, room }: Circumstances): Obstacle[] {
  const catalogs = sum(survey.databases.map(({ catalogBytes }) => catalogBytes));
  // The new catalogs are written once as tables, and once as WAL.
  const needs = [
    { disk: room.disk, dataBytes: (copies ? survey.bytes : 0) + catalogs, walBytes: catalogs },
    ...movedWal(room.walDisk, catalogs),
    ...room.followers.flatMap((one) => recloneNeeds(one, survey.bytes)),
  ];
  const shortage = shortageOf('upgrade', needs);
  if (shortage === null) return [];
  const { code, message, hint } = refusalOf(shortage, room);
  return [{ code, text: `${message}: ${hint}` }];
}

export function dataObstacles(survey: Survey, { oldMajor }: Circumstances): Obstacle[] {
  const { installUser } = survey;
  const carried = oldMajor >= CARRIES_LOGICAL ? survey.slots.filter(isLogical) : [];
  return [
    ...about(
      survey.preparedTransactions,
      (names) =>
        `there are prepared transactions: ${names}. End them with COMMIT PREPARED or ROLLBACK PREPARED`,
    ),
    ...about(
      survey.unreachable,
      (oids) =>
        `the databases with the OIDs ${oids} can't be checked, because their names are not UTF-8. Rename them with ALTER DATABASE`,
    ),
    ...about(
      survey.waysBack,
      (names) =>
        `a copy of the data directory would use the primary's own files, because of ${names}. Move those files into the data directory`,
    ),
    ...about(
      installUser.canLogin ? [] : [installUser],
      (name) => `pg_upgrade connects as ${name}, who may not log in. Run ALTER ROLE with LOGIN`,
    ),
    ...about(
      carried.filter(({ behind }) => behind),
      (names) =>
        `logical slots have changes that nobody consumes: ${names}. Start their consumers, or drop the slots`,
    ),
    ...about(
      carried.filter(({ lost }) => lost),
      (names) => `logical slots have lost their WAL: ${names}. Drop them`,
    ),
  ].map((text) => ({ code: 'unsafe', text }));
}

/** The names that `pick` returns, each after that of its database. */
const inDatabases = <T extends Pick<Database, 'name'>>(
  databases: readonly T[],
  pick: (database: T) => string[],
): string[] => databases.flatMap((one) => pick(one).map((name) => `${name} in ${one.name}`));

/** For a new release that does not know the versions of columns (catalogs.ts). */
export function versionObstacles(
  databases: readonly Pick<Database, 'name' | 'versionedValues'>[],
  newMajor: number,
): Obstacle[] {
  const needed = newMajor === 18 ? '18.7' : `a release of ${newMajor} from November 2026`;
  return about(
    inDatabases(databases, ({ versionedValues }) => versionedValues),
    (names) =>
      `this release is too old for the composite values in ${names}: it lacks the option pg_attver, without which later releases can't read them. Install PostgreSQL ${needed} or later`,
  ).map((text) => ({ code: 'unsafe', text }));
}

export function mendedNotes(
  databases: readonly Pick<Database, 'name' | 'mended'>[],
  from: string,
  to: string,
): UpgradeNote[] {
  const names = inDatabases(databases, ({ mended }) => mended);
  if (names.length === 0) return [];
  const { message, hint } = describeMended(names, from, to);
  return [{ code: MIGRATION_NOTE, message: `${message}; ${hint}` }];
}

export function notesOf(
  survey: Survey,
  { oldMajor, newMajor, twin, isOlderRelease }: Circumstances,
): UpgradeNote[] {
  const { slots, subscriptions, tablespaces, databases } = survey;
  const losesLogical = oldMajor < CARRIES_LOGICAL;
  const unlogged = sum(databases.map(({ unloggedBytes }) => unloggedBytes));
  const notes = (code: string, messages: string[], loses = false): UpgradeNote[] =>
    messages.map((message) => ({ code, message, ...(loses && { loses }) }));
  return [
    ...notes(
      REINDEX_NOTE,
      about(
        inDatabases(databases, ({ textSearch }) => textSearch),
        (names) =>
          `PostgreSQL ${newMajor} splits and folds text by the ICU or builtin locale of a database, so searches can miss rows: ${names}. Afterwards, compute such columns again, and run REINDEX DATABASE in these databases`,
      ),
    ),
    ...notes(
      'logical-slots',
      about(
        losesLogical ? slots.filter(isLogical) : [],
        (names) =>
          `logical slots are not carried over from PostgreSQL ${oldMajor}: ${names}. Create them again before clients write, or their consumers have to copy the data again`,
      ),
      true,
    ),
    ...notes(
      'subscriptions',
      about(
        losesLogical ? subscriptions : [],
        (names) =>
          `subscriptions of PostgreSQL ${oldMajor} lose their tables and positions, and are disabled: ${names}. Afterwards, run ALTER SUBSCRIPTION with ENABLE, then with REFRESH PUBLICATION WITH (copy_data = false)`,
      ),
      true,
    ),
    ...notes(
      'former-links',
      survey.isCutOff
        ? [
            'this copy is cut off from other systems, and would lose the former addresses and passwords of its subscriptions and foreign servers. To keep them, run `pgorbit resume --reconnect` first, once its source no longer uses these systems',
          ]
        : [],
      true,
    ),
    ...notes(
      'physical-slots',
      about(
        slots.filter((slot) => !isLogical(slot)),
        (names) =>
          `physical slots are not carried over: ${names}. Their standbys need a new slot and a new base backup`,
      ),
    ),
    ...notes(
      'tablespaces',
      about(
        tablespaces.filter(isOutside),
        (names) =>
          `tablespaces move into the data directory, as on a replica: ${names}. Their present folders keep the old data; delete them yourself after \`pgorbit upgrade --discard\``,
      ),
    ),
    ...notes(
      'unlogged-tables',
      twin && unlogged > 100 * MB
        ? [`${mb(unlogged)} of unlogged tables are copied while clients wait`]
        : [],
    ),
    ...notes(
      'older-release',
      isOlderRelease
        ? [
            `this release of PostgreSQL ${newMajor} is older than that of ${oldMajor}, and lacks fixes that the group has now. Install the latest one soon`,
          ]
        : [],
    ),
    ...notes(
      'statistics',
      newMajor < KEEPS_STATISTICS
        ? [
            `the planner's statistics are not carried over to PostgreSQL ${newMajor}. Queries may be slow until pgorbit has analyzed the tables`,
          ]
        : [],
    ),
  ];
}

export const isOutside = ({ location }: { location: string }): boolean => location.startsWith('/');

/** One error for all obstacles. It has their code if they agree on one. */
export function refusal(obstacles: readonly Obstacle[], version: string): PgorbitError {
  const [code = 'unsafe', ...others] = new Set(obstacles.map((obstacle) => obstacle.code));
  const lines = obstacles.map(({ text }) => `  - ${text.replaceAll('\n', '\n    ')}`);
  return new PgorbitError(
    others.length === 0 ? code : 'unsafe',
    `the data can't be upgraded to PostgreSQL ${version}:\n${lines.join('\n')}`,
    { hint: 'nothing was changed; remove each obstacle, and run the command again' },
  );
}
