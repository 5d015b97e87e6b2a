/** Finds out whether an earlier release has answered a statement that this one refuses. */
import { join } from 'node:path';
import { VERSIONS } from '../../wal/testing/postgres.ts';
import { REFUSED } from './answer.ts';
import { forPsql, type SideBySide } from './side-by-side.ts';
import type { TestShards } from './test-shards.ts';

export const RELEASES = [
  'e0737a87',
  '6e4bce50',
  '766d79d2',
  'b3f195a2',
  '1d956de4',
  '3e194bf2',
] as const;
export type Release = (typeof RELEASES)[number];

/** Starts a cluster with the coordinator and the catalogs of the sources in `folder`. */
export async function startRelease(folder: string, version: number): Promise<TestShards> {
  const servers = (await import(join(folder, 'src/wal/testing/postgres.ts'))) as {
    VERSIONS: object;
  };
  Object.assign(servers.VERSIONS, VERSIONS);
  const shards = (await import(join(folder, 'src/sharding/testing/test-shards.ts'))) as {
    TestShards: typeof TestShards;
  };
  return shards.TestShards.start(version);
}

export interface Scene {
  kind: string;
  /** Its requests, each with the message of the refusal if there was one. */
  requests: { sql: string; refusal?: string | undefined }[];
}

export const answeredIn = (requests: Scene['requests']): string[] =>
  requests.flatMap(({ sql, refusal }) => (refusal === undefined ? sql : []));

export interface Refusal {
  scene: Scene;
  /** The index of the request in the scene. */
  at: number;
}

/** Returns the refusals that a release does not share. This is cheap, because nothing is compared. */
export async function notRefusedBy(
  release: SideBySide,
  schema: string[],
  refusals: Refusal[],
): Promise<Refusal[]> {
  if (refusals.length === 0) return [];
  await release.beginAlone(schema);
  const found: Refusal[] = [];
  for (const scene of new Set(refusals.map((one) => one.scene)))
    for (const [at, { sql, refusal }] of scene.requests.entries()) {
      const asked = refusals.find((one) => one.scene === scene && one.at === at);
      if (asked === undefined && (refusal !== undefined || USES_ROWS.test(sql))) continue;
      const code = await release.runAlone(sql);
      if (asked !== undefined && code !== REFUSED) found.push(asked);
    }
  return found;
}

const USES_ROWS = /^(?:begin|select|table|with|insert|update|delete)\b/;

/**
 * Returns a script whose last request the release answers like one server, and which this one refuses.
 * It has only the refusal's own scene if that is enough.
 * @returns null if the release is wrong there, or refuses too
 */
export async function regressionScript(
  current: SideBySide,
  release: SideBySide,
  schema: string[],
  scenes: Scene[],
  { scene, at }: Refusal,
): Promise<string | null> {
  const { sql, refusal } = scene.requests[at]!;
  const own = answeredIn(scene.requests.slice(0, at));
  const earlier = answeredIn(scenes.slice(0, scenes.indexOf(scene)).flatMap((one) => one.requests));
  const definitionsIn = (all: string[]): string[] => all.filter((one) => !USES_ROWS.test(one));
  // The shorter a script is, the less likely has the release gone wrong before its end.
  for (const before of [own, definitionsIn([...earlier, ...own]), [...earlier, ...own]]) {
    const { code, fault } = await release.replay(schema, before, sql);
    if (code === REFUSED || fault !== undefined) return null;
    if ((await current.replay(schema, before, sql)).code === REFUSED)
      return `${forPsql([...schema, ...before, sql])}\n-- refused: ${refusal}`;
  }
  throw new Error(`This request is not always refused with "${refusal}": ${sql}`);
}
