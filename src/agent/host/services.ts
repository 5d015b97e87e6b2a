/**
 * Runs the services of this host: processes that serve a group without being members, such as its
 * archiver. Except for scheduled backups, they keep running when the agent exits.
 */
import { join } from 'node:path';
import { parseProxyId, plannedProxies } from '../../contract/proxies.ts';
import type { ProxyConfig } from '../../contract/router.ts';
import { readdir } from '../../system/paths/fs.ts';
import { isSwitching } from '../../decide/group/restore-goals.ts';
import { homeS3Config } from '../../backup/open-store.ts';
import { archiverFile, s3Environment } from '../../members/archiver/archiving.ts';
import { ArchiverRunner, archivesDir } from '../../members/archiver/runner.ts';
import { proxyConfig } from '../../members/router/configuration.ts';
import { RouterRunner, routersDir } from '../../members/router/runner.ts';
import { tenureOf } from '../../members/router/tenure.ts';
import type { ClusterDocument } from '../../model/api.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { ArchiveReport, RouterReport } from '../../model/report.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { ifMissing } from '../../system/errors.ts';
import { Lifecycle } from '../../system/lifecycle.ts';
import type { Log } from '../../system/log.ts';
import { RELEASE } from '../../contract/release.ts';
import { SerialQueue } from '../../system/serial-queue.ts';
import { feedFolder } from '../../topology/lines.ts';
import { HostConsole, type ConsoleNeeds } from '../logins/host-console.ts';
import { ADMIN } from '../../common/identity/ca.ts';
import {
  assignmentOf,
  BackupRunner,
  type Assignment,
  type BackupRunnerOptions,
} from './backups.ts';
import type { ClusterView } from '../documents.ts';
import { HostBranches, type BranchNeeds } from './branches.ts';
import type { ArchiverFile } from '../../contract/backups.ts';
import { lacking } from '../../contract/release.ts';
import { addressBook } from '../../system/addresses.ts';
import type { Needs } from '../needs.ts';
import type { HostOptions } from './options.ts';
import { HostUndo } from './undo.ts';
import { archiverId, archiversOf, parseArchiverId } from '../../contract/repositories.ts';

/** Runs the process of one group. `O` is the type of its orders (its configuration). */
interface ServiceRunner<O> {
  start(life: Lifecycle): void;
  /**
   * @param orders null to stop the process and remove its files from this host
   * @param revision that of the cluster's document from which the orders come
   */
  obey(orders: O | null, revision: number): void;
  /** Names the process, until one of this agent's build runs or has failed to start. */
  outdated(): string | null;
  /** Stops the process. The Lifecycle given to start() must have been stopped. */
  halt(): Promise<void>;
}

interface Known {
  cluster: ClusterDocument;
  secrets: SecretsDocument;
  /** Undefined if the group no longer exists. */
  record: GroupRecord | undefined;
}

interface ServiceOptions<O, R> {
  view: ClusterView;
  /** The folder that contains a subfolder for each group. */
  dir: string;
  /** The names of further processes, if a group can have several on one host. */
  more?: (cluster: ClusterDocument) => string[];
  orders: (group: string, known: Known) => O | null;
  runner: (group: string, dir: string) => R;
  log: Log;
}

/** Runs one kind of service. */
class HostServices<O, R extends ServiceRunner<O>> {
  readonly #options: ServiceOptions<O, R>;
  readonly #running = new Map<string, { runner: R; life: Lifecycle }>();
  /** The groups for which an earlier agent has left a process or files here. */
  #left: string[] | null = null;
  readonly #updates = new SerialQueue();
  #current = false;

  constructor(options: ServiceOptions<O, R>) {
    this.#options = options;
  }

  runners(): R[] {
    return [...this.#running.values()].map(({ runner }) => runner);
  }

  runner(group: string): R | undefined {
    return this.#running.get(group)?.runner;
  }

  /** The names of the processes that may still belong to another build of pgorbit. */
  outdated(): string[] {
    return this.runners().flatMap((runner) => runner.outdated() ?? []);
  }

  /** Starts and updates runners to match the documents. Calls run one after the other. */
  update(): Promise<void> {
    return this.#updates.run(() => this.#update());
  }

  /**
   * Called once this agent has caught up with the cluster's state. Before that, no process is
   * started or stopped.
   */
  nowCurrent(): Promise<void> {
    this.#current = true;
    return this.update();
  }

  /** Stops the runners. With `halt`, it also stops their processes. */
  async stop(halt: boolean): Promise<void> {
    await this.#updates.settled();
    const all = [...this.#running.values()];
    await Promise.all(all.map(({ life }) => life.stop()));
    if (halt) await Promise.all(all.map(({ runner }) => runner.halt()));
  }

  async #update(): Promise<void> {
    const { view, dir, orders, runner: create, log } = this.#options;
    const { cluster, secrets, groups } = view;
    if (cluster === null || secrets === null || view.obstacle() !== null) return;
    this.#left ??= await readdir(dir).catch(ifMissing<string[]>([]));
    const more = this.#options.more?.(cluster.document) ?? [];
    for (const group of new Set([
      ...groups.keys(),
      ...more,
      ...this.#left,
      ...this.#running.keys(),
    ])) {
      const known = { cluster: cluster.document, secrets, record: groups.get(group)?.record };
      const wanted = orders(group, known);
      let running = this.#running.get(group);
      if (running === undefined) {
        if (wanted === null && !this.#left.includes(group)) continue;
        const life = new Lifecycle((error, what) =>
          log.error({ err: error, what }, 'a service failed in the background'),
        );
        running = { runner: create(group, join(dir, group)), life };
        running.runner.start(life);
        this.#running.set(group, running);
      }
      if (this.#current) running.runner.obey(wanted, cluster.revision);
    }
  }
}

const archiverIds = ({ groups }: ClusterView): string[] =>
  [...groups].flatMap(([group, { record }]) =>
    archiversOf(record).map((_, index) => archiverId(group, index)),
  );

export type Services = ReturnType<typeof servicesOf>;

/** All services of this host. A new kind of process needs one more row. */
export const servicesOf = (
  {
    home,
    cluster,
    host,
    account,
    view,
    ca,
    serverCertificate,
    tell,
    log,
    status,
    onNews,
  }: HostOptions & Pick<BackupRunnerOptions, 'status'> & { onNews: () => void },
  agent: Needs<'call'> &
    BranchNeeds &
    ConsoleNeeds & { operations: Pick<BackupRunnerOptions, 'announce'> },
) => ({
  console: new HostConsole(agent),
  branches: new HostBranches(
    { home, cluster, host, account, view, ca, serverCertificate, tell, log },
    agent,
  ),
  undo: new HostUndo({
    home,
    host,
    account,
    log,
    tell,
    announce: (what) => agent.operations.announce(what),
  }),
  archivers: new HostServices<ArchiverFile, ArchiverRunner>({
    view,
    log,
    dir: archivesDir(home, cluster, host),
    more: () => archiverIds(view),
    orders: (name, { cluster: { id, spec }, secrets }) => {
      const { group, index } = parseArchiverId(name);
      return archiverFile({
        cluster,
        clusterId: id,
        host,
        index,
        record: view.groups.get(group)?.record,
        spec: spec.groups[group],
        account: secrets.replication,
        ca: ca(),
      });
    },
    runner: (name, dir) =>
      new ArchiverRunner({
        ...parseArchiverId(name),
        host,
        dir,
        environment: async () => s3Environment(process.env, await homeS3Config(home)),
        stopped: () =>
          view.cluster?.document.stopped !== false ||
          isSwitching(view.groups.get(parseArchiverId(name).group)?.record ?? {}),
        mayOvertake: () => {
          const agents = status()?.agents;
          return agents !== undefined && lacking(agents, 'overtaking-uploads').length === 0;
        },
        tell,
        log: log.child({ archiver: name }),
      }),
  }),
  backups: new HostServices<Assignment, BackupRunner>({
    view,
    log,
    dir: archivesDir(home, cluster, host),
    more: () => archiverIds(view),
    orders: (name, known) =>
      assignmentOf(host, known, (group) => view.groups.get(group)?.record, parseArchiverId(name)),
    runner: (name) =>
      new BackupRunner({
        announce: (what) => agent.operations.announce(what),
        home,
        clusterId: agent.config.clusterId,
        group: parseArchiverId(name).group,
        ca,
        status,
        tell,
        noteCheck: (check) => {
          const signal = new AbortController().signal;
          agent
            .call('POST /v1/page-check', check, {
              caller: ADMIN,
              via: null,
              certificate: null,
              signal,
            })
            .catch((err: unknown) => log.warn({ err, check }, 'could not record a check of pages'));
        },
      }),
  }),
  /** Also coordinators and PgBouncers. */
  routers: new HostServices<ProxyConfig, RouterRunner>({
    view,
    log,
    dir: routersDir(home, cluster, host),
    more: ({ spec }) =>
      Object.values(spec.groups).flatMap((group) =>
        // A router has the id of its group, and starts only when that group has a record.
        plannedProxies(group).flatMap(({ id }) => (id === group.name ? [] : id)),
      ),
    orders: (id, { cluster: { manifest, spec, stopped }, secrets }) =>
      proxyConfig({
        manifest,
        spec,
        stopped,
        isStandbySite: view.groups.get(parseProxyId(id).group)?.record.standbySite === true,
        id,
        host,
        ips: addressBook(),
        secrets,
        ca: ca(),
        certificate: serverCertificate(),
        hasDefinitions: (datanode) => {
          const record = view.groups.get(datanode)?.record;
          return (
            record !== undefined &&
            (record.copyOf === undefined || record.systemIdentifier !== null)
          );
        },
        version: RELEASE,
      }),
    runner: (group, dir) =>
      new RouterRunner({
        group,
        host,
        address: () => view.cluster?.document.spec.hosts[host]?.address,
        tenure: () => {
          const own = status()?.groups.find(({ name }) => name === parseProxyId(group).group);
          return own && tenureOf(own);
        },
        isStandbySite: () =>
          view.groups.get(parseProxyId(group).group)?.record.standbySite === true,
        onNews,
        dir,
        feed: feedFolder(home, cluster, host),
        account,
        tell,
        log: log.child({ router: group }),
      }),
  }),
});

/** What this host reports about its services. */
export const reportsOf = ({
  archivers,
  backups,
  routers,
}: Services): { archives: ArchiveReport[]; routers: RouterReport[] } => ({
  archives: archivers.runners().flatMap((runner) => {
    const report = runner.report();
    const own = report && backups.runner(archiverId(report.group, report.index))?.report();
    return report === null ? [] : { ...report, ...(own && { backups: own }) };
  }),
  routers: routers.runners().flatMap((runner) => runner.report() ?? []),
});
