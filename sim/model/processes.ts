/** The part of the simulated machine (machine.ts) that manages processes. */
import { dirname } from 'node:path';
import type { Machine } from '../../src/members/machine.ts';
import { KILL_WITHIN_MS, notKilled, type Cgroup } from '../../src/system/cgroup.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import { Bell } from '../../src/system/lifecycle.ts';
import type { WatchedProcess } from '../../src/system/watched-process.ts';
import type { Folder } from '../world/disks.ts';
import type { ModelAgent } from './agent.ts';
import { ModelLogger } from './logger.ts';
import { ModelPostgres } from './postgres.ts';
import type { Server } from './server.ts';
import { folderAt, newData } from './storage.ts';
import { startWatchdog, watchdogsOf } from './watchdog.ts';

const FENCE_POLL_MS = 100;

type Effects =
  | 'findPostmaster'
  | 'startPostgres'
  | 'stopPostgres'
  | 'suspendPostgres'
  | 'continuePostgres'
  | 'killPostgres'
  | 'startWatchdog'
  | 'findWatchdogs'
  | 'activityOf'
  | 'blockedChildOf'
  | 'serverChildren'
  | 'signalPromotion'
  | 'resumeProcess'
  | 'openCgroup'
  | 'removeCgroup'
  | 'fence'
  | 'adoptLogger'
  | 'lookAtLogger'
  | 'readLoggerFile'
  | 'writeLoggerFile'
  | 'startLogger'
  | 'stopLogger';

export function processesOf(agent: ModelAgent): Pick<Machine, Effects> {
  const { world, process: clock } = agent;
  const { disks, random, rules } = world;
  const pause = (most?: number): Promise<void> => agent.pause(most);

  /** @param late the maximum delay until the agent notices the server's exit, in milliseconds */
  const watch = (server: Server, late: number): WatchedProcess => ({
    id: { pid: server.pid, startTime: '', bootId: '' },
    exited: new Promise((resolve) => {
      server.onExit.push(() => clock.after(random.int(0, late), resolve));
    }),
    release: () => undefined,
  });

  /** Waits until a server that was just started has bound its port. */
  const started = async (
    server: Server,
    onLaunch?: (one: WatchedProcess) => void,
  ): Promise<WatchedProcess> => {
    world.trace(() => `${server.member}'s process ${server.pid} is started`);
    const watched = watch(server, 0);
    onLaunch?.(watched);
    while (server.alive && server.phase === 'booting') await agent.pause(5, 5);
    if (server.alive) return watched;
    throw new PgorbitError('postgres-failed', `the server of ${server.member} exited immediately`);
  };

  const mayStart = ({ marker: { member } }: Folder): void => {
    if (world.startsFail.has(member))
      throw new PgorbitError('port-in-use', `the port of ${member} is in use`);
  };

  const running = ({ id }: Pick<WatchedProcess, 'id'>): Server | undefined =>
    disks.servers.find(({ pid }) => pid === id.pid);

  const stop = async (
    server: Server | undefined,
    mode: 'smart' | 'fast' | 'immediate',
    ms: number,
    signal?: AbortSignal,
  ): Promise<boolean> => {
    await agent.pause(2, 1);
    if (server === undefined) return true;
    const gone = new Bell(clock);
    server.onExit.push(() => clock.deliver(() => gone.ring()));
    server.stop(mode);
    await gone.wait(ms, signal);
    return !server.alive;
  };

  return {
    findPostmaster(dataDir, pid) {
      const server = disks.serverIn(disks.folderOf(dataDir));
      return server instanceof ModelPostgres && server.pid === pid ? watch(server, 50) : null;
    },
    async startPostgres({ dataDir, port, socketDir, cgroup, onLaunch }) {
      await pause(20);
      const folder = folderAt(disks, dirname(dataDir));
      mayStart(folder);
      if (world.disksFull.has(folder.marker.member))
        throw new PgorbitError('volume-full', 'the file system of the data directory is full');
      if (rules.cgroup && !disks.cgroups.has(cgroup?.path ?? ''))
        throw new PgorbitError('postgres-failed', 'the cgroup does not exist any more');
      return started(
        new ModelPostgres(world, { folder, port, home: dirname(socketDir) }),
        onLaunch,
      );
    },
    stopPostgres: (postmaster, mode, ms, signal) => stop(running(postmaster), mode, ms, signal),
    suspendPostgres(postmaster) {
      const server = running(postmaster);
      if (!rules.killsHung && server?.postmasterHangs) return;
      // Release 0.2.0 ends a primary whose lease has expired.
      if (agent.isOld) server?.kill();
      else server?.process.freeze({ by: 'agent' });
    },
    continuePostgres(postmaster) {
      const server = running(postmaster);
      server?.process.thaw('agent');
      if (server !== undefined) world.invariants.continued(server);
    },
    killPostgres(postmaster) {
      if (rules.killsHung) running(postmaster)?.kill();
    },
    startWatchdog: (id, options) => startWatchdog(agent, running({ id }), options),
    findWatchdogs: (id) => watchdogsOf(running({ id })),
    /** The process that flushes a server's WAL has the negative of the postmaster's ID. */
    activityOf(pid) {
      const server = disks.servers.find((one) => one.pid === Math.abs(pid));
      if (server === undefined) return null;
      if (server.doomed || (pid < 0 && server.waitsForDisk)) return { state: 'blocked', runs: 0 };
      if (server.process.frozen || (pid > 0 && server.postmasterHangs))
        return { state: 'stopped', runs: 0 };
      return { state: pid < 0 ? 'blocked' : 'running', runs: world.clock.now };
    },
    blockedChildOf: (pid) =>
      disks.servers.some((one) => one.pid === pid && one.waitsForDisk) ? -pid : null,
    serverChildren: (pid) =>
      disks.servers.some(
        (one) => one.pid === pid && one instanceof ModelPostgres && one.hasStuckBackend,
      )
        ? [{ pid: -pid, kind: 'backend', state: 'sleeping', runs: 0, title: 'a backend' }]
        : [],
    signalPromotion(postmaster) {
      const server = running(postmaster);
      if (server instanceof ModelPostgres && server.hasPromoteFile) server.promote();
    },
    resumeProcess: () => undefined,
    async openCgroup(name) {
      await pause();
      disks.cgroups.add(name);
      return { path: name } as Cgroup;
    },
    async removeCgroup(name) {
      await pause();
      disks.cgroups.delete(name);
    },
    async fence(dataDir) {
      let killed = 0;
      // A server that was started outside the cgroup is found by its working directory.
      for (const ms of [0, 10]) {
        await pause(ms);
        const server = rules.fence ? disks.serverIn(disks.folderOf(dataDir)) : undefined;
        if (server !== undefined) killed += 1;
        server?.kill();
        for (let waited = 0; server?.alive === true; waited += FENCE_POLL_MS) {
          if (waited >= KILL_WITHIN_MS) throw notKilled([server.pid], dataDir);
          await agent.pause(FENCE_POLL_MS, FENCE_POLL_MS);
        }
      }
      return { killed, how: killed > 0 ? 'cgroup' : 'nothing-ran' };
    },

    async adoptLogger(dataDir) {
      const server = disks.serverIn(disks.folderOf(dataDir));
      return server instanceof ModelLogger ? watch(server, 50) : null;
    },
    lookAtLogger: async (dataDir) => ({
      process: null,
      begun: disks.folderOf(dataDir)?.data != null,
    }),
    readLoggerFile: async (file) => disks.home(dirname(file)).logger,
    async writeLoggerFile(file, contents) {
      disks.home(dirname(file)).logger = contents;
    },
    async startLogger({ configFile }) {
      await pause();
      const home = dirname(configFile);
      const { dir, port } = disks.home(home).logger!;
      const folder = folderAt(disks, dirname(dir));
      mayStart(folder);
      folder.data ??= {
        ...newData(),
        standbySignal: true,
        logger: { promised: 0, promisedDurably: 0, walTerm: 0 },
      };
      return started(new ModelLogger(world, { folder, port, home }));
    },
    async stopLogger(logger) {
      await stop(running(logger), 'fast', 10_000);
    },
  };
}
