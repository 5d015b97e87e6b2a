/** Mounts an image for a command, before the agents of a new cluster have their manifest. */
import { ATTACHMENTS } from '../network/attachment.ts';
import { CEPH_CLIENTS, type ClientTarget } from './client.ts';
import { fenceWriters, recordWriter, requireNewMap } from './fence.ts';
import { openImage } from './image.ts';
import { provideImage, restoreSettings } from './ownership.ts';
import { ENTRY } from './register.ts';

/**
 * The image stays mounted until `undo` is disposed of. Its client is a writer of term 0 in the register,
 * so that the first member fences it like any other.
 * @param size that of a new image; null for one that the cluster has taken over
 * @throws `not-ours` if a new image exists already
 */
export async function mountForCommand(
  target: ClientTarget,
  { clusterId, size }: { clusterId: string; size: number | null },
  undo: AsyncDisposableStack,
  signal: AbortSignal,
): Promise<void> {
  const { folder } = target;
  const image = openImage(target.pool, target.image, signal);
  const created = size === null ? null : await provideImage(image, clusterId, size);
  // An earlier attempt may have been killed.
  await ATTACHMENTS.detach(folder);
  const fence = await fenceWriters(image, { clusterId, term: 0 }, []);
  await restoreSettings(image, await image.metadata());
  undo.defer(() => ATTACHMENTS.forget(folder));
  // Whatever waits for Ceph ends only with its client.
  const disconnect = (): void => void ATTACHMENTS.disconnect(folder).catch(() => undefined);
  signal.addEventListener('abort', disconnect);
  undo.defer(() => signal.removeEventListener('abort', disconnect));
  const client = await CEPH_CLIENTS.start(target);
  requireNewMap(fence, client);
  const register = await recordWriter(image, fence, client.address);
  if (created !== null && !register.has(ENTRY.formatted(created))) {
    await CEPH_CLIENTS.format(folder);
    await image.addEntry(ENTRY.formatted(created));
  }
  await CEPH_CLIENTS.mount(folder, target.user, (name) => name === 'member');
}
