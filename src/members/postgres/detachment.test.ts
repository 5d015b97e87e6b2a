import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { writeMarker } from '../../volume/marker.ts';
import { detachmentFrom, readDetachment, writeDetachment } from './detachment.ts';
import type { Detachment } from '../../model/report.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';
import { markerOf } from '../../volume/testing/marker.ts';

let homeDir: string;
beforeEach(() => {
  homeDir = temporaryFolder();
  mkdirSync(join(homeDir, 'storage'));
});

const DETACHED: Detachment = {
  owner: { cluster: 'dr', clusterId: 'new' },
  point: { timeline: 1, lsn: '0/3000000', time: null },
  done: false,
};
const marked = (clusterId: string): Promise<void> =>
  writeMarker(join(homeDir, 'storage'), markerOf('s1', { clusterId, cluster: 'dr', term: 0 }));

describe('detachmentFrom', () => {
  const place = (): { homeDir: string; dir: string } => ({
    homeDir,
    dir: join(homeDir, 'storage'),
  });

  it("is null without detached.json, and unfinished while the data have the old cluster's marker", async () => {
    await marked('old');
    expect(await detachmentFrom(place())).toBe(null);
    await writeDetachment(homeDir, DETACHED);
    expect(await detachmentFrom(place())).toEqual(DETACHED);
  });

  it('marks the detachment as done if the agent was killed after writing the new marker', async () => {
    await marked('new');
    await writeDetachment(homeDir, DETACHED);
    expect(await detachmentFrom(place())).toEqual({ ...DETACHED, done: true });
    expect(await readDetachment(homeDir)).toEqual({ ...DETACHED, done: true });
  });

  it('does not need the data once the detachment is done', async () => {
    await writeDetachment(homeDir, { ...DETACHED, done: true });
    rmSync(join(homeDir, 'storage'), { recursive: true });
    expect(await detachmentFrom(place())).toMatchObject({ done: true });
  });
});
