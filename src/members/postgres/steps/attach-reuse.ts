/**
 * Creates a member's data after a major upgrade from its own old files, which have been set aside,
 * and a few files of the primary (engine/upgrade/reuse.ts). The marker file is completed last, so
 * that an interrupted attempt is deleted and repeated.
 */
import { join } from 'node:path';
import { watchSource } from '../../../engine/rewind/source.ts';
import { isAway } from '../../../engine/sql.ts';
import { PgorbitError, toReport } from '../../../system/errors.ts';
import type { PostgresClient } from '../client.ts';
import type { Member } from '../member.ts';
import { makeSlotOn, type AttachOrder, type AttachTimes } from './attach.ts';

/** A voter gets its goal while the primary starts, and asks this often whether it has. */
const ASK_MS = 20;
const START_MS = 30_000;

const megabytes = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(1)} MB`;

/**
 * @returns null if the member needs a base backup
 * @throws `host-unreachable` if the primary can't be reached. The old files can still be used then.
 */
export async function attachByReuse(
  member: Member,
  order: AttachOrder,
  signal: AbortSignal,
): Promise<AttachTimes | null> {
  const { place, orders, storage, folder, memory } = member;
  const { upgrade, systemIdentifier } = orders;
  if (upgrade === undefined || systemIdentifier === null || place.storage !== 'local') return null;
  if (memory.reuseFailedFor === order.incarnation) return null;
  const { primary, old } = upgrade;
  const { upstream, slot, makesSlot } = order.goal;
  await folder.prepareHome();
  await storage.create(folder.marker(0, order.term));
  await member.environment.volume.makeData(place.dir);
  const source = member.connections.to(primary);
  const watched = watchSource(source);
  try {
    member.nowDoing(`waiting for ${primary.member} to start`);
    await awaitStart(member, source, signal);
    const started = member.now();
    const aside = await storage.dispensable();
    if (aside === null) throw new PgorbitError('unsafe', 'it has none that it may change');
    // A logger gets its slot when the server starts.
    if (upstream.member === primary.member) await source.makeSlot(slot);
    else if (makesSlot !== true) await makeSlotOn(member, upstream, slot);
    const doing = `reusing its old files, and reading the rest from ${primary.member}`;
    const { reused, fetched, needsCheckpoint } = await member.data.reuse({
      oldDataDir: join(aside, 'data'),
      old,
      systemIdentifier,
      source: watched.ask,
      sourceName: primary.member,
      onProgress: ({ done, total }) =>
        member.nowDoing(`${doing}: ${10 * Math.floor((10 * done) / Math.max(1, total))} %`),
      signal,
    });
    await member.configurator.becomeStandby();
    await folder.writeMarker(order.incarnation, order.term);
    const ms = member.now() - started;
    if (needsCheckpoint) checkpointMeanwhile(member, member.connections.to(primary));
    member.tell({
      level: 'info',
      kind: 'files-reused',
      message: `${place.member} has the upgraded data after ${(ms / 1000).toFixed(2)} s: it reused ${reused.files} of its files (${megabytes(reused.bytes)}), and read ${fetched.files} from ${primary.member} (${megabytes(fetched.bytes)})`,
    });
    return { checkpoint: 0, copy: ms, method: 'reuse of files' };
  } catch (error) {
    if (signal.aborted) throw error;
    const { message } = toReport(error);
    if (watched.explains(error))
      throw new PgorbitError(
        'host-unreachable',
        `${place.member} can't get the upgraded data while ${primary.member} is unavailable: ${message}`,
        { cause: error },
      );
    memory.reuseFailedFor = order.incarnation;
    member.tell({
      level: 'warning',
      kind: 'reuse-impossible',
      message: `${place.member} can't reuse its files from before the upgrade: ${message}; all data are copied`,
    });
    await storage.discard();
    return null;
  } finally {
    await source.close();
  }
}

/** Clients wait for this member, so it does not wait for the checkpoint. */
function checkpointMeanwhile({ environment }: Member, source: PostgresClient): void {
  void source
    .checkpoint()
    .catch((err: unknown) => environment.log.debug({ err }, 'no checkpoint after the upgrade'))
    .finally(() => source.close());
}

async function awaitStart(
  member: Member,
  source: PostgresClient,
  signal: AbortSignal,
): Promise<void> {
  const until = member.now() + START_MS;
  for (;;) {
    try {
      return void (await source.query('select'));
    } catch (error) {
      if (!isAway(error) || member.now() > until) throw error;
    }
    await member.sleep(ASK_MS, signal);
    signal.throwIfAborted();
  }
}
