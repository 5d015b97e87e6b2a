import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { type Marker, writeMarker } from '../../volume/marker.ts';
import { detachmentFrom, readDetachment, writeDetachment } from './detachment.ts';
import type { Detachment } from '../../model/report.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';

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
  writeMarker(join(homeDir, 'storage'), {
    format: 1,
    clusterId,
    cluster: 'dr',
    group: 'main',
    member: 's1',
    incarnation: 1,
    term: 0,
    systemIdentifier: '7',
    madeAt: '2026-11-21T00:00:00Z',
  } satisfies Marker);

describe('detachmentFrom', () => {
  const place = (): { homeDir: string; dir: string } => ({
    homeDir,
    dir: join(homeDir, 'storage'),
  });

  it('is null without a record, and unfinished while the data have the old marker', async () => {
    await marked('old');
    expect(await detachmentFrom(place())).toBe(null);
    await writeDetachment(homeDir, DETACHED);
    expect(await detachmentFrom(place())).toEqual(DETACHED);
  });

  it('completes the record if the agent was killed after writing the new marker', async () => {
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
