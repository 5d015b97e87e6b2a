/** The list of commands. The file of a command is only loaded when the command is used. */
import type { Define } from '../command.ts';

export interface Entry {
  name: string;
  summary: string;
  /** The heading of the command in `pgorbit --help`. */
  group: string;
  load: () => Promise<{ define: Define }>;
}

const GROUPS: Record<string, Record<string, [summary: string, load: Entry['load']]>> = {
  'Clusters:': {
    up: ['create or change the cluster that a manifest describes', () => import('./up.ts')],
    adopt: ['move a running PostgreSQL into a new cluster', () => import('./adopt.ts')],
    down: ['stop everything; the data stay', () => import('./down.ts')],
    destroy: ['remove what pgorbit made, and nothing else', () => import('./destroy.ts')],
  },
  'Connect:': {
    uri: ['print a connection URI that works, password included', () => import('./uri.ts')],
    ca: ["print the certificate of the cluster's authority", () => import('./ca.ts')],
    psql: ["run PostgreSQL's own psql, connected", () => import('./psql.ts')],
    sql: ['run SQL with nothing but Node', () => import('./sql.ts')],
    password: ['change the password of postgres or of another role', () => import('./password.ts')],
  },
  'Watch:': {
    status: ['members, roles, lag, and what the volume holds', () => import('./status.ts')],
    console: ['see and operate the cluster in a browser', () => import('./console.ts')],
    logs: ['the log of the primary, another member or a router', () => import('./logs.ts')],
    top: ['sessions, locks, costly statements and sizes, live', () => import('./top.ts')],
    events: ['what happened in the cluster', () => import('./events.ts')],
    operations: ['list, follow and cancel long operations', () => import('./operations.ts')],
    notify: ['try the webhooks that are told of trouble', () => import('./notify.ts')],
  },
  'Change:': {
    add: ['add a database, backups, a member or a node for shards', () => import('./add.ts')],
    remove: ['remove a member, a datanode or a coordinator', () => import('./remove.ts')],
    scale: ['change the number of replicas', () => import('./scale.ts')],
    set: ['list or change the settings of PostgreSQL', () => import('./set.ts')],
    upgrade: ['move to a newer minor or major version of PostgreSQL', () => import('./upgrade.ts')],
  },
  'Maintain:': {
    switchover: [
      'make another member the primary, without data loss',
      () => import('./switchover.ts'),
    ],
    restart: ['restart members, replicas first, one at a time', () => import('./restart.ts')],
    reload: ['have PostgreSQL read its settings again', () => import('./reload.ts')],
    stop: ['stop a member, and keep it stopped', () => import('./stop.ts')],
    start: ['start a member that is stopped', () => import('./start.ts')],
    reinit: ["replace a member's data by a new copy", () => import('./reinit.ts')],
    pause: ['suspend failovers, restarts and repairs', () => import('./pause.ts')],
    resume: ['end a pause', () => import('./resume.ts')],
  },
  'Copies and recovery:': {
    backup: ['back up, archive WAL, and manage the backups', () => import('./backup.ts')],
    restore: [
      'go back to any point in time, as a new cluster or in place',
      () => import('./restore.ts'),
    ],
    undo: ['find a DROP or DELETE in the WAL, and bring the data back', () => import('./undo.ts')],
    branch: [
      'writable copies of the data, as they are or as they were',
      () => import('./branch.ts'),
    ],
    promote: ['make a member the primary after the old one died', () => import('./promote.ts')],
    standby: ['have the data of an old site follow as a standby', () => import('./standby.ts')],
    site: ['two sites: hand over, take over, detach', () => import('./site.ts')],
    drill: ['rehearse the promotion of a standby on a copy of it', () => import('./drill.ts')],
  },
  'Storage and shards:': {
    volume: ['create, measure and check shared volumes', () => import('./volume.ts')],
    wal: ["look into a logger's or server's WAL", () => import('./wal.ts')],
    rebalance: ['distribute the rows of tables over all datanodes', () => import('./rebalance.ts')],
    verify: ['check and repair the rows of a sharded cluster', () => import('./verify.ts')],
  },
  'Hosts:': {
    host: ['add and remove machines', () => import('./host.ts')],
    agent: ['join a cluster with this machine, and run its agent', () => import('./agent.ts')],
    login: ['manage a cluster from this machine', () => import('./login.ts')],
    rotate: ['renew certificates while everything runs', () => import('./rotate.ts')],
  },
  'This machine:': {
    doctor: ['what this machine lacks, and the command that fixes it', () => import('./doctor.ts')],
    engine: ['list and install builds of PostgreSQL', () => import('./engine.ts')],
    completion: [
      'print the completion script for bash, zsh or fish',
      () => import('./completion.ts'),
    ],
    version: ['the version of pgorbit', () => import('./version.ts')],
  },
};

export const COMMANDS: readonly Entry[] = Object.entries(GROUPS).flatMap(([group, commands]) =>
  Object.entries(commands).map(([name, [summary, load]]) => ({ name, summary, group, load })),
);
