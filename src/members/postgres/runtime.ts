/**
 * What an agent remembers about the last start of a member, so that a restarted agent does not
 * repeat it.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { readText, writeDurably } from '../../system/durable.ts';
import { replaceFile } from '../../system/files.ts';
import type { ProcessId } from '../../system/proc.ts';

export interface Runtime {
  /** The value of `MemberRecord.restarts` that the server was last started for. */
  restarts: number;
  incarnation: number;
  /** Settings whose new values need a restart, with the values in effect until then. */
  former?: Record<string, string>;
  /**
   * Set if the server did not start with changed settings and therefore runs with former values.
   */
  refused?: RefusedSettings;
  /** Whether the server was last started as a standby, and pgorbit has not asked it to promote. */
  standby?: boolean;
  /** The last incarnation for which Facts.astray was true. */
  astray?: number;
}

export interface RefusedSettings {
  /** The former values. */
  settings: Record<string, string>;
  /** Why the server did not start. */
  why: string;
}

/**
 * Whether the server has accepted writes although it should follow. A missing standby.signal also
 * counts, because a standby that somebody promoted by hand may have stopped before its agent
 * noticed the promotion.
 * @param data the data of a server that does not run, or null
 */
export const isAstray = (
  { astray, standby, incarnation }: Runtime,
  record: { incarnation: number },
  data: { standbySignal: boolean } | null,
): boolean =>
  astray === record.incarnation ||
  (data?.standbySignal === false && standby === true && incarnation === record.incarnation);

export const runtimeFile = (homeDir: string): string => join(homeDir, 'runtime.json');

/**
 * A missing or damaged file counts as if the server had never been started. At worst, the server is
 * restarted once more than necessary.
 */
export async function readRuntime(homeDir: string): Promise<Runtime> {
  try {
    const { restarts, incarnation, ...rest } = JSON.parse(
      await readFile(runtimeFile(homeDir), 'utf8'),
    ) as Partial<Runtime>;
    return { ...rest, restarts: Number(restarts ?? 0), incarnation: Number(incarnation ?? 0) };
  } catch {
    return { restarts: 0, incarnation: 0 };
  }
}

export async function writeRuntime(homeDir: string, runtime: Runtime): Promise<void> {
  await replaceFile(runtimeFile(homeDir), `${JSON.stringify(runtime)}\n`);
}

const askedFile = (homeDir: string): string => join(homeDir, 'promotion-asked');

/** Identifies a process among all processes that ever run on this machine. */
export const processKey = ({ pid, startTime, bootId }: ProcessId): string =>
  `${pid} ${startTime} ${bootId}`;

/**
 * The key (see processKey()) of the postmaster that was last asked to promote; null if there was
 * none.
 */
export const readPromotionAsked = (homeDir: string): Promise<string | null> =>
  readText(askedFile(homeDir));

export const writePromotionAsked = (homeDir: string, key: string): Promise<void> =>
  writeDurably(askedFile(homeDir), key);
