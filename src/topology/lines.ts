/**
 * The topology feed of an agent: JSON documents on a Unix socket, one per line. The first line is
 * the whole topology, and each further one replaces all of it or one group. Clients send nothing,
 * except for a request (member-operation.ts).
 *
 *   ← { "version": 1, "at": 1765000000000, "kind": "topology", "topology": { … } }
 *   ← { "version": 1, "at": 1765000000123, "kind": "group", "group": { … } }
 */
import { join } from 'node:path';
import type { ErrorReport } from '../system/errors.ts';
import { agentDir } from '../system/home.ts';
import { socketFolder } from '../system/socket-folder.ts';
import type { GroupTopology, Topology } from './topology.ts';

/** Increases only when older clients would misunderstand a line. New fields do not change it. */
export const VERSION = 1;

export type Content =
  | { kind: 'topology'; topology: Topology }
  | { kind: 'group'; group: GroupTopology }
  /** The answer to this client's request. `error` is null if the request succeeded. */
  | { kind: 'answer'; error: ErrorReport | null };

export type Line = Content & {
  version: number;
  /** When the agent sent the line, in milliseconds since 1970. */
  at: number;
};

/**
 * The folder in which the agent of a host creates the socket. If the agent runs as root, another
 * account may not be able to enter the parent folders, and needs the path that reach() returns.
 */
export const feedFolder = (home: string, cluster: string, host: string): string =>
  socketFolder(join(agentDir(home, cluster, host), 'topology'));

/** The path of the socket in the folder from feedFolder(). */
export const socketIn = (folder: string): string => join(folder, 'feed');
