/**
 * The topology feed of an agent: JSON documents on a Unix socket, one per line. The first line is
 * the whole topology, and each further one replaces all of it or one group. Clients send nothing,
 * except for a request (member-operation.ts), and an empty line, which asks for the whole topology.
 *
 *   ← { "version": 1, "at": 1765000000000, "kind": "topology", "topology": { … } }
 *   ← { "version": 1, "at": 1765000000123, "kind": "group", "group": { … } }
 */
import { join } from 'node:path';
import { agentDir } from '../system/home.ts';
import { socketFolder } from '../system/socket-folder.ts';

/**
 * The folder in which the agent of a host creates the socket. If the agent runs as root, another
 * account may not be able to enter the parent folders, and needs the path that reach() returns.
 */
export const feedFolder = (home: string, cluster: string, host: string): string =>
  socketFolder(join(agentDir(home, cluster, host), 'topology'));

/** The path of the socket in the folder from feedFolder(). */
export const socketIn = (folder: string): string => join(folder, 'feed');
