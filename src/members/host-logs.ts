/** Finds the logs of everything that a host runs or has run. */
import { join } from 'node:path';
import { logFile as archiverLog } from '../backup/archive/files.ts';
import { names } from '../common/client/files.ts';
import { agentDir, hostDir } from '../system/home.ts';
import { archivesDir } from './archiver/runner.ts';
import { logFile as routerLog } from './router/process.ts';
import { routersDir } from './router/runner.ts';

export interface HostLog {
  file: string;
  source: 'agent' | 'member' | 'router' | 'archiver';
  group?: string;
  member?: string;
}

export async function logsOfHost(home: string, cluster: string, host: string): Promise<HostLog[]> {
  const found: HostLog[] = [
    { source: 'agent', file: join(agentDir(home, cluster, host), 'agent.log') },
  ];
  const members = join(hostDir(home, cluster, host), 'members');
  for (const group of await names(members))
    for (const member of await names(join(members, group))) {
      const file = join(members, group, member, 'log', 'postgresql.log');
      found.push({ source: 'member', group, member, file });
    }
  const routers = routersDir(home, cluster, host);
  for (const group of await names(routers))
    found.push({ source: 'router', group, file: routerLog(join(routers, group)) });
  const archives = archivesDir(home, cluster, host);
  for (const group of await names(archives))
    found.push({ source: 'archiver', group, file: archiverLog(join(archives, group)) });
  return found;
}
