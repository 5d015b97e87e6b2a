/** Looks for evidence that a cluster which a person has declared lost is still at work. */
import { join } from 'node:path';
import { adoptArchiver } from '../../backup/archive/process.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import { isArchiving } from '../../backup/take-over.ts';
import { ownAgents } from '../../common/client/joined.ts';
import type { Control } from '../../common/control.ts';
import { archivesDir } from '../../members/archiver/runner.ts';
import { PgorbitError } from '../../system/errors.ts';
import { knock } from '../../system/knock.ts';
import type { Detachable } from './detachable.ts';
import { archiverId } from '../../contract/repositories.ts';
import { MOST_REPOSITORIES } from '../../model/backups.ts';
import { readConfig } from '../../backup/archive/files.ts';
import { hostPort } from '../../system/host-port.ts';

/** Allows for TCP's first retransmission. */
const KNOCK_MS = 2_500;

/**
 * Tries the ports of the other hosts' agents, members and routers, since those outlive their agent.
 * @returns the hosts of other machines that are turned on, but refuse the connections
 * @throws `unsafe` if one is accepted
 */
export async function refuseAnsweringHosts(
  { home }: Control,
  { spec, member }: Detachable,
): Promise<string[]> {
  const own = await ownAgents(home, spec.cluster);
  const agents = own.find(({ host }) => host === member.host)?.agents ?? [];
  const groups = Object.values(spec.groups);
  const others = Object.values(spec.hosts).filter(({ name }) => name !== member.host);
  const tried = await Promise.all(
    others.flatMap(({ name, address, port: agentPort }) => {
      const isHere = address === spec.hosts[member.host]?.address;
      const ports = [
        agents.find(({ host }) => host === name)?.port ?? agentPort,
        ...groups
          .flatMap(({ members }) => Object.values(members))
          .filter(({ host }) => host === name)
          .map(({ port }) => port),
        ...(isHere ? [] : groups.map(({ router }) => router?.ports.rw ?? null)),
      ];
      return ports
        .filter((port) => port !== null)
        .map(async (port) => {
          const failure = await new Promise<string | null>((resolve) => {
            knock(address, port, KNOCK_MS, resolve);
          });
          return { name, at: hostPort(address, port), failure, isHere };
        });
    }),
  );
  const open = tried.filter(({ failure }) => failure === null);
  if (open.length > 0)
    throw new PgorbitError(
      'unsafe',
      `not all other hosts of cluster ${spec.cluster} are lost: ${open.map(({ name, at }) => `${name} answers at ${at}`).join(', ')}; nothing was changed`,
      {
        hint: 'run `pgorbit up` there: with a majority of its hosts the cluster goes on by itself. If too few are left for that, stop it there with `pgorbit down` and disable its unit, or turn that machine off',
      },
    );
  const refusing = tried.filter(
    ({ failure, isHere }) => !isHere && failure?.includes('ECONNREFUSED'),
  );
  return [...new Set(refusing.map(({ name }) => name))];
}

const plain = (repository: string): string => repository.replace(/\/+$/, '');

/** @throws `unsafe` if a host that this one can't reach writes to the repository */
export async function refuseArchivingHosts(
  { home, signal }: Control,
  { spec, group, member }: Detachable,
  systems: readonly SystemFolder[],
): Promise<void> {
  // The signs of an archiver on this host would be its own.
  const own: string[] = [];
  for (let index = 0; index < MOST_REPOSITORIES; index += 1) {
    const dir = join(archivesDir(home, spec.cluster, member.host), archiverId(group.name, index));
    const archiver = adoptArchiver(dir);
    archiver?.release();
    const config = archiver && (await readConfig(dir));
    if (config !== null) own.push(plain(config.to));
  }
  for (const system of systems.filter(({ store }) => !own.includes(plain(store.where))))
    if (await isArchiving(system, signal))
      throw new PgorbitError(
        'unsafe',
        `cluster ${spec.cluster} is not lost: it has a primary, and still archives to ${system.path()}; nothing was changed`,
        { hint: 'mend the network between this machine and the other hosts' },
      );
}
