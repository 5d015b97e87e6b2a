/** The simulated counterpart of src/volume/network/attachment.ts. */
import type { Machine } from '../../src/members/machine.ts';
import { KILL_WITHIN_MS, notKilled } from '../../src/system/cgroup.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import { memberDirIn } from '../../src/volume/network/attachment.ts';
import type { ModelAgent } from './agent.ts';
import { ExportMount, type Mount } from './mount.ts';

const CONNECT_MS = 5_000;
const POLL_MS = 100;

/** Waits for the disk. @returns whether the request has succeeded */
export async function answers(agent: ModelAgent, mount: Mount): Promise<boolean> {
  while (mount.state === 'hangs') await agent.pause(POLL_MS, POLL_MS);
  return mount.state === 'works';
}

export function attachmentsOf(agent: ModelAgent): Machine['attachments'] {
  const { world, host } = agent;
  const { disks, rules } = world;
  const dirs = new Map<string, string>();
  const mountAt = (folder: string): Mount | undefined => {
    if (!dirs.has(folder)) dirs.set(folder, memberDirIn(folder));
    return disks.mounts.get(dirs.get(folder)!);
  };
  const lost = (why: string): PgorbitError =>
    new PgorbitError('host-unreachable', `could not attach the image: ${why}`);

  const attachments: Machine['attachments'] = {
    async attach({ folder, export: { key }, patienceMs }) {
      const storage = world.storage!;
      await attachments.detach(folder);
      await agent.pause(40, 5);
      for (let waited = 0; !storage.isReachedFrom(host); waited += POLL_MS) {
        if (waited >= CONNECT_MS) throw lost('no answer');
        await agent.pause(POLL_MS, POLL_MS);
      }
      const exporter = storage.exporters.find((one) => one.key === key && one.client === null);
      if (exporter === undefined) throw lost('the connection failed');
      const mount = new ExportMount(world, host, exporter, patienceMs);
      disks.mounts.set(memberDirIn(folder), mount);
      await agent.pause(40, 5);
      mount.isComplete = await answers(agent, mount);
      if (mount.isComplete) return;
      await attachments.detach(folder);
      throw lost('the connection has ended');
    },
    stateOf(folder) {
      const mount = mountAt(folder);
      if (mount === undefined) return { is: 'none' };
      if (mount.why !== null || !mount.isComplete)
        return { is: 'ended', why: mount.why ?? 'it was not attached completely' };
      return { is: mount.isSilent ? 'silent' : 'working' };
    },
    async works(folder, reading) {
      const mount = mountAt(folder);
      if (mount === undefined) return false;
      if (mount.isView && !rules.viewChecked) return true;
      if (reading) await agent.pause();
      return (!reading || (await answers(agent, mount))) && !mount.hasFailed;
    },
    async setPatience(folder, ms) {
      const mount = mountAt(folder);
      if (mount !== undefined) mount.patienceMs = ms;
    },
    async disconnect(folder) {
      await agent.pause();
      mountAt(folder)?.end('it is disconnected');
    },
    async detach(folder) {
      const mount = mountAt(folder);
      if (mount === undefined) return;
      if (attachments.stateOf(folder).is !== 'working') mount.end('it is detached by force');
      await agent.pause();
      const server = disks.serverIn(mount.folder);
      server?.kill();
      for (let waited = 0; server?.alive === true; waited += POLL_MS) {
        if (waited >= KILL_WITHIN_MS) throw notKilled([server.pid], folder);
        await agent.pause(POLL_MS, POLL_MS);
      }
      await agent.pause(20);
      mount.end('it is detached', await answers(agent, mount));
      disks.mounts.delete(memberDirIn(folder));
    },
    forget: (folder) => attachments.detach(folder),
  };
  return attachments;
}
