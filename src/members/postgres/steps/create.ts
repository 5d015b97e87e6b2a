/** Creates the database system of a group's first member. */
import { PgorbitError } from '../../../system/errors.ts';
import type { Member } from '../member.ts';

/**
 * Until initdb has finished, the marker file has incarnation 0, which means that the contents of
 * the folder may be deleted.
 */
export async function createSystem(
  member: Member,
  incarnation: number,
  signal: AbortSignal,
): Promise<void> {
  const { place, environment } = member;
  const { machine, volume } = environment;
  const holding = await member.folder.holding();
  if (holding.kind === 'data' && holding.marker.incarnation > 0)
    throw new PgorbitError('unsafe', `${place.dir} holds a database system already`);
  member.nowDoing('initdb');
  await member.storage.discard();
  await member.storage.create(member.folder.marker(0, 0));
  await volume.makeData(place.dir);
  if (member.orders.origin !== undefined) {
    await copyGtm(member, signal);
    // Otherwise it would archive into the folder of a former datanode of the same name.
    await member.data.renewSystem();
    return member.folder.writeMarker(incarnation, 0);
  }
  const systemIdentifier = await member.data.initdb({
    engine: member.orders.engine,
    superuser: environment.secrets.agent.user,
    password: environment.secrets.agent.password,
  });
  await machine.writeMarker(place.dir, {
    ...member.folder.marker(incarnation, 0),
    systemIdentifier,
  });
}

/**
 * Creates a new datanode as a base backup of the gtm, which has all roles, databases and
 * definitions, but no rows. Definitions do not change until the datanode runs
 * (sharding/catalog/membership.ts).
 */
async function copyGtm(member: Member, signal: AbortSignal): Promise<void> {
  const { origin, tls } = member.orders;
  if (origin == null)
    throw new PgorbitError('host-unreachable', 'the gtm has no primary that could be copied', {
      hint: 'the datanode is created as soon as it has one; see `pgorbit status`',
    });
  await member.copies.take(
    { member: origin.name, address: origin.address, port: origin.port },
    {
      source: {
        host: origin.address,
        port: origin.port,
        ...member.environment.secrets.replication,
        applicationName: `${member.place.member} base backup`,
        remoteTls: tls?.remote,
      },
      checkpoint: 'fast',
      rate: null,
      wal: true,
      label: `pgorbit ${member.place.group}`,
    },
    () => member.nowDoing(`copying the definitions from ${origin.name}`),
    signal,
  );
}
