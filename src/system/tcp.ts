/**
 * Notices that the machine at the other end of a TCP connection is lost.
 *
 * Linux sends keepalive probes only while it has nothing else to send, and retransmits data for a
 * quarter of an hour. TCP_USER_TIMEOUT shortens that, but also ends the connection of a peer that
 * answers every probe and merely does not read. isPeerLost() applies the time limit of a socket's
 * keepalives to retransmissions and window probes, but only to those that get no answer.
 */
import { loadKoffi } from './koffi.ts';

/** In seconds. A connection ends after a silence of 45 s, and survives one of 20 s. */
export const KEEPALIVE = { idle: 10, interval: 5, count: 7 };
export const SILENCE_MS = 1000 * (KEEPALIVE.idle + KEEPALIVE.interval * KEEPALIVE.count);
/** How often isPeerLost() is to be asked. */
export const PEER_CHECK_MS = 3_000;

/** From linux/tcp.h. The last option exists since Linux 6.15. */
const [TCP, KEEPIDLE, KEEPINTVL, KEEPCNT, INFO, USER_TIMEOUT, RTO_MAX_MS] = [
  6, 4, 5, 6, 11, 18, 44,
];
/** In struct tcp_info: the offsets of two bytes, and the indexes of two 32-bit words. */
const [RETRANSMITS, PROBES, LAST_DATA_RECV, LAST_ACK_RECV] = [2, 3, 13, 14];
const [PIDFD_OPEN, PIDFD_GETFD, SHUT_RDWR] = [434, 438, 2];
/** Window probes can be minutes apart. One may have been lost, and the next be on its way. */
const FEWEST_UNANSWERED = 3;
/** The kernel gives up after 15 attempts, which must take longer than the socket's limit. */
const ATTEMPTS = 7;

type Libc = Record<
  'get' | 'set' | 'syscall' | 'shutdown' | 'close',
  (...args: unknown[]) => number
>;
let libc: Libc | null | undefined;

/** Null if koffi does not work here. The first call may need root's access to files. */
export function loadSocketCalls(): Libc | null {
  if (libc !== undefined) return libc;
  try {
    const own = loadKoffi().load(null);
    libc = {
      get: own.func('int getsockopt(int, int, int, void *, void *)'),
      set: own.func('int setsockopt(int, int, int, const void *, int)'),
      syscall: own.func('long syscall(long, long, long, long)'),
      shutdown: own.func('int shutdown(int, int)'),
      close: own.func('int close(int)'),
    };
  } catch {
    libc = null;
  }
  return libc;
}

const WORDS = new Uint32Array(LAST_ACK_RECV + 1);
const BYTES = new Uint8Array(WORDS.buffer);
const LENGTH = new Uint32Array(new ArrayBuffer(4));

/** Reads an option into WORDS, and returns the first; 0 if this is no TCP socket. */
function read(fd: number, option: number): number {
  LENGTH[0] = WORDS.fill(0).byteLength;
  loadSocketCalls()?.get(fd, TCP, option, WORDS, LENGTH);
  return WORDS[0]!;
}

function write(fd: number, option: number, value: number): boolean {
  WORDS[0] = value;
  return loadSocketCalls()?.set(fd, TCP, option, WORDS, 4) === 0;
}

/**
 * Whether the peer has answered nothing for as long as the socket's keepalives allow. A socket with
 * a user timeout is left to the kernel. Where the kernel allows it, this also keeps the pauses
 * between its attempts short.
 */
export function isPeerLost(fd: number): boolean {
  const limitMs = 1000 * (read(fd, KEEPIDLE) + read(fd, KEEPINTVL) * read(fd, KEEPCNT));
  if (limitMs === 0 || read(fd, USER_TIMEOUT) !== 0) return false;
  write(fd, RTO_MAX_MS, Math.min(120_000, Math.max(1_000, limitMs / ATTEMPTS)));
  read(fd, INFO);
  return (
    BYTES[RETRANSMITS]! + BYTES[PROBES]! >= FEWEST_UNANSWERED &&
    Math.min(WORDS[LAST_DATA_RECV]!, WORDS[LAST_ACK_RECV]!) >= limitMs
  );
}

/** The owner of the socket finds it closed when it next reads or writes. */
export const shutDown = (fd: number): boolean => loadSocketCalls()?.shutdown(fd, SHUT_RDWR) === 0;

/**
 * Calls `use` with a copy of a process's descriptor (pidfd_getfd(2)).
 * @returns its result; false if there is no such descriptor, or no permission
 */
export function withDescriptorOf(pid: number, fd: number, use: (copy: number) => boolean): boolean {
  const calls = loadSocketCalls();
  const owner = calls?.syscall(PIDFD_OPEN, pid, 0, 0) ?? -1;
  if (calls === null || owner < 0) return false;
  const copy = calls.syscall(PIDFD_GETFD, owner, fd, 0);
  calls.close(owner);
  if (copy < 0) return false;
  try {
    return use(copy);
  } finally {
    calls.close(copy);
  }
}
