/**
 * Closes a server's connections to lost machines while data are under way, which keepalives do not
 * cover (system/tcp.ts). Only the socket is shut down, as after a keepalive's timeout. A signal could
 * end a backend that waits for its quorum, and so show a commit that no replica has.
 */
import {
  fstatSync,
  existsSync,
  readdir,
  readFile,
  readFileSync,
  readlink,
} from '../system/paths/fs.ts';
import { childrenOf } from '../system/proc.ts';
import { isPeerLost, shutDown, withDescriptorOf } from '../system/tcp.ts';

const PTRACE_SCOPE = '/proc/sys/kernel/yama/ptrace_scope';
const CAP_SYS_PTRACE = 19n;
let reaches: boolean | undefined;

/** Whether this process may use the sockets of its servers ("Ptrace access mode checking" in ptrace(2)). */
export function reachesServerSockets(): boolean {
  if (reaches !== undefined) return reaches;
  const scope = existsSync(PTRACE_SCOPE) ? Number(readFileSync(PTRACE_SCOPE, 'utf8')) : 0;
  const status = readFileSync(`/proc/${process.pid}/status`, 'utf8');
  const capabilities = BigInt(`0x${/^CapEff:\s*(\w+)/m.exec(status)?.[1] ?? 0}`);
  const isAllowed =
    ((capabilities >> CAP_SYS_PTRACE) & 1n) === 1n
      ? scope < 3
      : scope === 0 && process.getuid?.() !== 0;
  // An old kernel lacks the system call, and a container may forbid it.
  return (reaches = isAllowed && withDescriptorOf(process.pid, 0, () => true));
}

/** A line of /proc/net/tcp whose timer is that of retransmissions (01) or window probes (04). */
const SENDING = /^ *\d+: \w+:(\w+) \S+ \w+ \S+ (0[14]):\w+ (\w+) +\d+ +\d+ (\d+)/gm;

/** The sockets whose data do not get through. */
const stuckSockets = (table: string): { port: number; inode: number }[] =>
  [...table.matchAll(SENDING)]
    .filter(([, , timer, retransmissions]) => timer === '04' || !/^0+$/.test(retransmissions!))
    .map(([, port, , , inode]) => ({ port: Number.parseInt(port!, 16), inode: Number(inode) }));

interface Owner {
  pid: number;
  fd: number;
}

/** The sockets of the servers' processes, by inode. A process may exit at any moment. */
async function socketsOf(postmasters: readonly number[]): Promise<Map<number, Owner>> {
  const owners = new Map<number, Owner>();
  for (const pid of postmasters.flatMap((one) => childrenOf(one))) {
    const note = async (fd: string): Promise<void> => {
      const target = await readlink(`/proc/${pid}/fd/${fd}`).catch(() => '');
      const inode = /^socket:\[(\d+)]$/.exec(target)?.[1];
      if (inode !== undefined) owners.set(Number(inode), { pid, fd: Number(fd) });
    };
    await Promise.all((await readdir(`/proc/${pid}/fd`).catch(() => [])).map(note));
  }
  return owners;
}

export class LostClients {
  /** Null for a socket that no backend has. */
  #owners = new Map<number, Owner | null>();

  /** @returns the IDs of the backends whose connections it has closed */
  async disconnect(servers: readonly { pid: number; port: number }[]): Promise<number[]> {
    if (servers.length === 0 || !reachesServerSockets()) return [];
    const tables = ['tcp', 'tcp6']
      .map((name) => `/proc/${process.pid}/net/${name}`)
      .filter((file) => existsSync(file));
    const stuck = (await Promise.all(tables.map((file) => readFile(file, 'latin1'))))
      .flatMap(stuckSockets)
      .filter(({ port, inode }) => inode !== 0 && servers.some((one) => one.port === port));
    if (stuck.some(({ inode }) => !this.#owners.has(inode)))
      this.#owners = await socketsOf(servers.map(({ pid }) => pid));
    return stuck.flatMap(({ inode }) => {
      const owner = this.#owners.get(inode) ?? null;
      const close = (fd: number): boolean =>
        fstatSync(fd).ino === inode && isPeerLost(fd) && shutDown(fd);
      const isClosed = owner !== null && withDescriptorOf(owner.pid, owner.fd, close);
      this.#owners.set(inode, isClosed ? null : owner);
      return isClosed ? [owner.pid] : [];
    });
  }
}
