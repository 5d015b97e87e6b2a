/**
 * A quorum group is healthy a moment before its record names the followers as witnesses
 * (decide/group/witnesses.ts). If the primary crashes in between, the election hears it as well,
 * and elects it again if it has the most WAL. A test that expects a successor waits for the record.
 */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { GroupStatus } from '../../src/model/api.ts';
import { sleep } from '../../src/system/lifecycle.ts';

/** A follower that a test holds back never becomes a witness, so the wait ends without an error. */
const TIMEOUT_MS = 5_000;

/** @param raftDir an agent's Raft log, which is searched because no API route shows the record */
export async function waitForWitnesses(group: GroupStatus, raftDir: string): Promise<void> {
  if (group.state !== 'healthy' || group.storage !== 'local') return;
  const followers = group.members.filter(({ name, voter }) => voter && name !== group.primary);
  const end = performance.now() + TIMEOUT_MS;
  while (followers.length > 0 && performance.now() < end) {
    // The agent may have another home, and compaction may remove a file at any time.
    const files = await Promise.all(
      (await readdir(raftDir).catch(() => [])).map((name) =>
        readFile(join(raftDir, name), 'utf8').catch(() => ''),
      ),
    );
    // The record is JSON within JSON.
    const log = files.join('').replaceAll('\\', '');
    if (followers.every(({ pid }) => log.includes(`"caughtUp":"${pid} `))) return;
    await sleep(50);
  }
}
