/** The part of the simulated machine (machine.ts) that connects to servers. */
import type { Machine } from '../../src/members/machine.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import type { ModelAgent } from './agent.ts';
import { connectLogger } from './logger-control.ts';
import { ModelLogger } from './logger.ts';
import { ModelSql } from './sql.ts';
import { historyOf } from './wal.ts';

type Effects =
  | 'connect'
  | 'connectLogger'
  | 'makeLoggerSlot'
  | 'askLineage'
  | 'isolateKept'
  | 'findResorted'
  | 'searchLosses'
  | 'leftInFiles'
  | 'ping'
  | 'knock';

export function connectionsOf(agent: ModelAgent): Pick<Machine, Effects> {
  const { world, host, process: clock } = agent;
  const { disks, random, network } = world;
  return {
    connect: (target) => new ModelSql(agent, target),
    connectLogger: (control) => connectLogger(agent, control),
    isolateKept: async () => null,
    // The simulated servers have no indexes, and no unlogged tables.
    findResorted: async () => ({ found: [], isComplete: true }),
    searchLosses: async () => ({ found: [], files: {}, slots: [] }),
    leftInFiles: async () => ({ unlogged: [], slots: [] }),
    async makeLoggerSlot(logger, name) {
      await agent.pause();
      const server = disks.listening(logger.port);
      if (
        !(server instanceof ModelLogger) ||
        !server.answers ||
        !network.reaches(host, server.host)
      )
        throw new PgorbitError('host-unreachable', `${logger.member} does not answer`);
      server.data.slots.add(name);
    },
    async askLineage({ port }) {
      const server = disks.listening(port);
      if (
        server?.answers !== true ||
        server.phase !== 'ready' ||
        !network.reaches(host, server.host)
      )
        throw new PgorbitError('host-unreachable', `nothing answers at port ${port}`);
      const { systemIdentifier, wal, flushed } = server.data;
      return { systemIdentifier, forks: historyOf(wal.slice(0, flushed)) };
    },
    ping(_, port, __, done) {
      const server = disks.listening(port);
      const runs = server !== undefined && !server.process.frozen && !server.postmasterHangs;
      const answers = runs && network.reaches(host, server.host);
      return clock.after(random.int(1, 5), () => done(answers ? null : 'no answer'));
    },
    /** The kernel accepts connections even for a frozen server. */
    knock(_, port, __, done) {
      const server = disks.listening(port);
      const reached = server !== undefined && network.reaches(host, server.host);
      return clock.after(random.int(1, 5), () => done(reached ? null : 'no answer'));
    },
  };
}
