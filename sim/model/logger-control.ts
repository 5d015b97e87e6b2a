/** The requests that an agent sends to a simulated logger through its control socket. */
import { dirname } from 'node:path';
import type { LoggerRequests } from '../../src/members/machine.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import type { LoggerStatus } from '../../src/wal/logger/logger.ts';
import { walGone } from '../../src/wal/receive.ts';
import type { ModelAgent } from './agent.ts';
import { ModelLogger } from './logger.ts';
import { lsnOf } from './wal.ts';

function statusOf(server: ModelLogger): LoggerStatus {
  const { data, upstream, receiver, state, world } = server;
  const timeline = data.wal[data.flushed - 1]?.timeline ?? 0;
  const stream = receiver?.stream ?? null;
  const full = world.disksFull.has(server.member);
  return {
    term: state.promised,
    walTerm: state.walTerm,
    timeline,
    flushed: data.wal.length === 0 ? null : lsnOf(data.flushed),
    pid: server.pid,
    systemIdentifier: data.wal.length === 0 ? null : data.systemIdentifier,
    oldest: lsnOf(data.oldest),
    bytes: 0,
    rss: 0,
    upstream:
      upstream === null
        ? null
        : {
            host: '127.0.0.1',
            port: upstream.port,
            term: upstream.term,
            applicationName: upstream.name,
            slot: upstream.slot,
            state: full ? 'disk-full' : stream === null ? 'connecting' : 'streaming',
            heardMs: stream?.silentFor() ?? null,
            error: server.lacksWal && !full ? walGone('its upstream', 'WAL').toReport() : null,
          },
    followers: server.streams.map((one) => ({
      name: one.name,
      remote: '',
      timeline,
      sent: lsnOf(data.flushed),
      write: lsnOf(one.flushed ?? 0),
      flush: lsnOf(one.flushed ?? 0),
      apply: lsnOf(one.replayed),
    })),
  };
}

export function connectLogger(agent: ModelAgent, control: string): LoggerRequests {
  const { disks, rules } = agent.world;
  const ask = async (): Promise<ModelLogger> => {
    await agent.pause();
    const home = dirname(dirname(control));
    const server = disks.servers.find((one) => one.home === home);
    if (server instanceof ModelLogger && server.answers) return server;
    throw new PgorbitError('agent-unreachable', 'the logger does not answer');
  };
  return {
    status: async () => statusOf(await ask()),
    holds: async () => undefined,
    configure: async () => undefined,
    follow: async ({ port, slot, applicationName, term }) =>
      (await ask()).follow({ port, slot: slot ?? null, name: applicationName, term }),
    async promise(term) {
      const early = rules.promiseFirst ? null : statusOf(await ask());
      if (early !== null) await agent.pause(50);
      const logger = await ask();
      logger.promise(term);
      return { ...(early ?? statusOf(logger)), term };
    },
  };
}
