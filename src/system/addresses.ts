/**
 * Turns the names of a cluster's hosts into IP addresses without waiting for a name server. Each
 * agent looks the names up in the background and keeps the last answers in its address book
 * (agent/host/address-keeper.ts). All programs of its machine read that book, and ask the system
 * only for a name that it lacks.
 */
import { lookup } from 'node:dns/promises';
import { isIP, type LookupFunction } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { openSync, readFileSync } from './paths/fs.ts';
import { errnoOf } from './errors.ts';
import { hostPort } from './host-port.ts';
import { run } from './programs.ts';

/** The IP addresses of each host name, the preferred one first. */
export type AddressBook = Readonly<Record<string, readonly string[]>>;

/** Tells the programs that an agent starts in which folder its book is. */
const VARIABLE = 'PGORBIT_ADDRESS_BOOK';
/** Long enough for the resolver to give up its first name server and ask the second. */
const LOOKUP_MS = 12_000;
const REREAD_MS = 500;
/** The version of the book's file. */
export const BOOK_FORMAT = 1;

export const bookFolder = (agentDir: string): string => join(agentDir, 'addresses');
export const bookFile = (folder: string): string => join(folder, 'known.json');

/** Whether a name server may be needed to reach `address`. */
export const isHostName = (address: string): boolean =>
  address !== '' && address !== 'localhost' && isIP(address) === 0 && !address.startsWith('/');

export const isLoopback = (ip: string): boolean => ip === '::1' || ip.startsWith('127.');

export const httpUrl = (address: string, port: number): string =>
  `http://${hostPort(address, port)}`;

export const isOfThisMachine = (ip: string): boolean =>
  isLoopback(ip) ||
  Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === ip));

/** Orders addresses in the same way on every machine: IPv4 first, and loopback last. */
export const inOrder = (ips: readonly string[]): string[] =>
  [...new Set(ips)]
    .sort()
    .sort((a, b) => Number(isLoopback(a)) - Number(isLoopback(b)) || isIP(a) - isIP(b));

export const bookText = (names: AddressBook): string =>
  `${JSON.stringify({ format: BOOK_FORMAT, names }, null, 2)}\n`;

/** The book is only a cache: one that is missing, damaged or of another version is empty. */
export function readBook(folder: string): AddressBook {
  try {
    const { format, names } = JSON.parse(readFileSync(bookFile(folder), 'utf8'));
    const entries = Object.entries<unknown>(format === BOOK_FORMAT ? names : {});
    const isSound = (entry: [string, unknown]): entry is [string, string[]] =>
      Array.isArray(entry[1]) && entry[1].length > 0 && entry[1].every((ip) => isIP(ip) !== 0);
    return Object.fromEntries(entries.filter(isSound));
  } catch {
    return {};
  }
}

let currentBook: () => AddressBook = () => ({});

export const addressBook = (): AddressBook => currentBook();

/** Makes this process use the book that `source` returns, and its programs the one in `folder`. */
export function useBook(source: () => AddressBook, folder: string): void {
  currentBook = source;
  process.env[VARIABLE] = folder;
}

/** Makes this process use the book in `folder`, which an agent keeps up to date. */
export function followBook(folder: string): void {
  let last = { at: -Infinity, book: {} };
  currentBook = () => {
    if (performance.now() - last.at > REREAD_MS)
      last = { at: performance.now(), book: readBook(folder) };
    return last.book;
  };
}

/** The environment variable with which a program finds the book of the agent that starts it. */
export function bookVariable(): Record<string, string> {
  const folder = process.env[VARIABLE];
  return folder === undefined ? {} : { [VARIABLE]: folder };
}

/**
 * Makes this program use the book of the agent that has started it. The folder is held open, because
 * the program may give up root, and can then no longer pass through the agent's folder.
 */
export function inheritBook(): void {
  const folder = process.env[VARIABLE];
  if (folder === undefined) return;
  try {
    followBook(`/proc/self/fd/${openSync(folder, 'r')}`);
  } catch {
    followBook(folder);
  }
}

/** The addresses that the book has for `name`; none if it has no entry. */
export function knownIps(name: string, book: AddressBook = currentBook()): readonly string[] {
  return Object.hasOwn(book, name) ? book[name]! : [];
}

const asking = new Map<string, Promise<string[]>>();
const ending = new AbortController();

/** Ends all lookups, also later ones, so that a silent name server does not delay the exit. */
export const endLookups = (): void => ending.abort();

/**
 * Asks the system for the addresses of a name; none if it is unknown or there is no answer in time.
 * Callers share a lookup that is under way. It runs in a process of its own, because getaddrinfo()
 * can't be cancelled: it would occupy a thread of Node's pool, and keep this process from exiting.
 */
export function lookUp(name: string, signal?: AbortSignal): Promise<string[]> {
  const answer =
    asking.get(name) ??
    run('getent', ['ahosts', '--', name], {
      timeout: LOOKUP_MS,
      signal: AbortSignal.any([ending.signal, ...(signal ? [signal] : [])]),
    })
      .then(({ stdout }) => stdout.split('\n').map((line) => line.split(/\s/)[0]!))
      .catch(async (error: unknown) =>
        errnoOf(error) === 'ENOENT'
          ? (await lookup(name, { all: true })).map(({ address }) => address)
          : [],
      )
      .then(
        (found) => inOrder(found.filter((ip) => isIP(ip) !== 0)),
        () => [],
      )
      .finally(() => asking.delete(name));
  asking.set(name, answer);
  return answer;
}

/** The IP addresses for a host's address in the manifest; none if the name is unknown. */
export async function ipsOf(address: string): Promise<readonly string[]> {
  if (isIP(address) !== 0) return [address];
  const known = knownIps(address);
  return known.length > 0 ? known : lookUp(address);
}

/** For a client that takes no `lookup`: the known IP address of `host`, or else `host` itself. */
export const dialled = (host: string): string => knownIps(host)[0] ?? host;

/** The option `lookup` of net.connect(). The host name remains the one that TLS verifies. */
export const lookupHost: LookupFunction = (name, options, answer) => {
  const tell = (ips: readonly string[]): void => {
    const all = ips.map((address) => ({ address, family: isIP(address) }));
    const [first] = all;
    if (first === undefined)
      answer(
        Object.assign(new Error(`no address is known for ${name}`), { code: 'ENOTFOUND' }),
        [],
      );
    else if (options.all === true) answer(null, all);
    else answer(null, first.address, first.family);
  };
  void (name === 'localhost' ? Promise.resolve(['127.0.0.1', '::1']) : ipsOf(name)).then(tell);
};

/**
 * The addresses on which a server of this machine listens, if its host has this address in the
 * manifest. If the name has none here, it is returned itself, and listening fails with the reason.
 */
export async function listenAddresses(address: string): Promise<[string, ...string[]]> {
  if (!isHostName(address)) return [address];
  const known = knownIps(address).filter(isOfThisMachine);
  const [first = address, ...more] =
    known.length > 0 ? known : (await lookUp(address)).filter(isOfThisMachine);
  return [first, ...more];
}
