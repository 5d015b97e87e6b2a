/**
 * Simulates clients. They commit on every server that accepts writes and that they can reach, even
 * if they are isolated together with an old primary. They also open sessions on replicas. A commit
 * counts once its client knows that it was successful.
 */
import { ModelPostgres } from '../model/postgres.ts';
import { CLIENT_HOST } from '../world/network.ts';
import type { World } from '../world/world.ts';

/** The maximum number of transactions on one server that wait for followers. */
const CLIENTS = 10;
/** The time between transactions in ms, after the faults have ended. */
const REST_MS = 150;

/** @returns a function that reduces the load. */
export function startClients(world: World, random: World['random']): () => void {
  const state = { commits: 0, rest: 0 };
  const [least, most] = random.pick([
    [20, 100],
    [20, 100],
    [3, 30],
  ] as const);
  const commit = (): void => {
    for (const server of world.disks.servers) {
      if (
        !(server instanceof ModelPostgres) ||
        !server.open ||
        !server.answers ||
        server.commits.waiting >= CLIENTS
      )
        continue;
      const client = random.pick([CLIENT_HOST, server.host, random.pick(world.hosts)]);
      if (world.network.linked(client, server.host))
        transact(world, random, server, client, ++state.commits);
    }
    world.clock.after(random.int(least, most) + state.rest, commit);
  };
  const sessions = (): void => {
    for (const server of world.disks.servers) {
      const operation = world.store.documents.record?.value.operation;
      const isLeft =
        operation?.kind === 'reclone' && !operation.cut && operation.current === server.member;
      // Routers take their sessions away, but a direct client may still come.
      if (isLeft) server.session(random.chance(0.15) ? 1 : -1);
      else if (server.inRecovery)
        server.session(random.chance(server.sessions === 0 ? 0.3 : 0.6) ? 1 : -1);
      if (server.sessions > 3) server.session(-1);
    }
    world.clock.after(random.int(500, 3_000), sessions);
  };
  commit();
  sessions();
  return () => {
    state.rest = REST_MS;
  };
}

function transact(
  world: World,
  random: World['random'],
  server: ModelPostgres,
  client: string,
  number: number,
): void {
  const at = server.data.wal.length;
  server.commit(number, () => {
    const record = server.data.wal[at]!;
    world.clock.after(random.int(0, 6), () => {
      // If the client gets no answer, it does not know whether the commit was successful.
      if (server.alive && world.network.passes(server.host, client))
        world.invariants.acknowledge(server, record, at);
    });
  });
}
