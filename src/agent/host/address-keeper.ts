/**
 * Keeps this agent's address book (system/addresses.ts): looks up the names of all hosts in the
 * background, and stores the last answers, which remain in use while the name server is silent.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { isIP } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { chmod, mkdir } from '../../system/paths/fs.ts';
import type { NamesReport } from '../../model/report.ts';
import {
  type AddressBook,
  bookFile,
  bookText,
  inOrder,
  isHostName,
  isLoopback,
  isOfThisMachine,
  knownIps,
  lookUp,
  readBook,
  useBook,
} from '../../system/addresses.ts';
import { writeDurably } from '../../system/durable.ts';
import type { EventDraft } from '../../system/event.ts';
import { knock } from '../../system/knock.ts';
import { Bell, type Lifecycle } from '../../system/lifecycle.ts';

const LOOKUP_EVERY_MS = 10_000;
const CHECK_EVERY_MS = 1_000;

export interface AddressKeeperOptions {
  folder: string;
  /** This host's address in the manifest. */
  own: string;
  /** The addresses of all hosts, also of the other site: names and IP addresses. */
  addresses: () => readonly string[];
  /** Whether addresses() is complete, so that other names may be forgotten. */
  isCurrent: () => boolean;
  /** The members of this host that have started. */
  servers: () => { member: string; pid: number; port: number }[];
  onChange: () => Promise<void>;
  tell: (event: EventDraft) => void;
  lookUp?: typeof lookUp;
  knock?: typeof knock;
}

export class AddressKeeper {
  readonly #options: AddressKeeperOptions;
  #book: AddressBook;
  #stored: AddressBook;
  #life: Lifecycle | null = null;
  /** The addresses for which lookups were last started. */
  #wanted: readonly string[] = [];
  readonly #lookups = new Map<string, Promise<void>>();
  /** The last answer for this host's own name. */
  #ownAnswer: readonly string[] = [];
  #placing: Promise<void> = Promise.resolve();
  readonly #changed = new Bell();
  /** Whether a member listens on this host's address, by its process and that address. */
  #listens = new Map<string, { member: string; listens: boolean }>();

  constructor(options: AddressKeeperOptions) {
    this.#options = options;
    const stored = readBook(options.folder);
    // The machine may have come back with another address. Loopback alone is no use then.
    const { [options.own]: own = [], ...others } = stored;
    this.#book = own.every(isOfThisMachine) ? stored : others;
    this.#stored = this.#book;
  }

  /** Waits for a name server only if this host's own address is not known. */
  async start(life: Lifecycle): Promise<void> {
    const { folder, own } = this.#options;
    this.#life = life;
    useBook(() => this.#book, folder);
    // PostgreSQL's account reads the book, too. With a full disk, it is only kept in memory.
    await mkdir(folder, { recursive: true })
      .then(() => chmod(folder, 0o755))
      .catch(() => undefined);
    life.every(LOOKUP_EVERY_MS, 'looking up host names', () => this.refresh());
    life.every(LOOKUP_EVERY_MS, 'storing the addresses', () => this.#store(), this.#changed);
    if (!isHostName(own)) return;
    life.every(CHECK_EVERY_MS, "checking the members' addresses", () => this.#checkServers());
    if (this.#ipsOf(own).length === 0) await this.#lookups.get(own);
    await this.placed();
  }

  /** Looks up all names in the background. */
  refresh(): void {
    const { addresses, isCurrent, lookUp: ask = lookUp } = this.#options;
    const life = this.#life;
    if (life === null || life.stopping) return;
    this.#wanted = this.#addresses();
    for (const name of this.#wanted.filter(isHostName)) {
      if (this.#lookups.has(name)) continue;
      const done = ask(name, life.signal)
        .then((ips) => this.#take(name, ips))
        .finally(() => this.#lookups.delete(name));
      this.#lookups.set(name, done);
      life.run(`looking up ${name}`, () => done);
    }
    if (!isCurrent()) return;
    const kept = Object.entries(this.#book).filter(
      ([name]) => name === this.#options.own || addresses().includes(name),
    );
    if (kept.length < Object.keys(this.#book).length) this.#use(Object.fromEntries(kept));
  }

  /** Called when the cluster's documents have changed. */
  look(): void {
    if (!isDeepStrictEqual(this.#wanted, this.#addresses())) this.refresh();
  }

  /**
   * Resolves when it is known on which addresses this host's servers have to listen. That takes
   * lookups only while its name stands for nothing but loopback.
   */
  async placed(): Promise<void> {
    const { own } = this.#options;
    const isOpen = (): boolean => isHostName(own) && this.#ipsOf(own).every(isLoopback);
    if (!isOpen()) return;
    this.look();
    const begun = [...this.#lookups.values()];
    for (const lookup of begun) if (isOpen()) await lookup;
  }

  /** Nothing is reported for a cluster without host names. */
  report(): { names?: NamesReport } {
    const names = this.#wanted.filter(isHostName);
    if (names.length === 0) return {};
    const found = Object.fromEntries(names.map((name) => [name, [...this.#ipsOf(name)]]));
    const misplaced = [...this.#listens.values()].flatMap(({ member, listens }) =>
      listens ? [] : [member],
    );
    return { names: { found, misplaced } };
  }

  #addresses(): string[] {
    return [...new Set([this.#options.own, ...this.#options.addresses()])].sort();
  }

  #ipsOf(name: string): readonly string[] {
    return knownIps(name, this.#book);
  }

  async #take(name: string, ips: readonly string[]): Promise<void> {
    if (name !== this.#options.own) this.#enter(name, ips);
    else if (ips.length > 0) this.#ownAnswer = ips;
    this.#placing = this.#placing.then(() => this.#place());
    await this.#placing;
  }

  /**
   * Enters this host's own addresses. Debian's /etc/hosts gives a machine's name the address
   * 127.0.1.1, which the other hosts can't reach. If there are any, the address from which this
   * machine reaches them is added. The status shows it if they know the name by another one.
   */
  async #place(): Promise<void> {
    const { own } = this.#options;
    const here = this.#ownAnswer.filter(isOfThisMachine);
    if (here.length === 0 || !here.every(isLoopback)) return this.#enter(own, here);
    const others = this.#wanted
      .filter((address) => address !== own)
      .flatMap((address) => (isIP(address) === 0 ? this.#ipsOf(address).slice(0, 1) : [address]))
      .filter((ip) => !isLoopback(ip));
    const sources = (await Promise.all(others.map(sourceTowards))).filter((ip) => ip !== null);
    // The network may be down for a moment, or the other hosts not known yet.
    const before = this.#ipsOf(own).filter(isOfThisMachine);
    this.#enter(own, inOrder([...(sources.length > 0 ? sources : before), ...here]));
  }

  #enter(name: string, ips: readonly string[]): void {
    const before = this.#ipsOf(name);
    if (ips.length === 0 || isDeepStrictEqual(before, ips)) return;
    if (before.length > 0)
      this.#options.tell({
        level: 'info',
        kind: 'address-changed',
        message: `${name} now stands for ${ips.join(', ')}, no longer for ${before.join(', ')}`,
      });
    this.#use({ ...this.#book, [name]: ips });
  }

  #use(book: AddressBook): void {
    this.#book = book;
    this.#changed.ring();
    this.#life?.run('using the new addresses', this.#options.onChange);
  }

  /** @returns false, so that it runs again only after a change or an error */
  async #store(): Promise<false> {
    const book = this.#book;
    if (book === this.#stored) return false;
    const file = bookFile(this.#options.folder);
    await writeDurably(file, bookText(book), { mode: 0o644 });
    // The umask may have taken permissions away.
    await chmod(file, 0o644);
    this.#stored = book;
    return false;
  }

  /** A server listens on the addresses that its host had when it started. */
  async #checkServers(): Promise<void> {
    const { own, servers, knock: probe = knock } = this.#options;
    const [ip] = this.#ipsOf(own);
    if (ip === undefined) return;
    const checks = servers().map(async ({ member, pid, port }) => {
      const key = `${pid} ${ip}`;
      const known = this.#listens.get(key);
      if (known?.listens === true) return [[key, known] as const];
      const failure = await new Promise<string | null>((resolve) => {
        probe(ip, port, CHECK_EVERY_MS, resolve);
      });
      // A timeout proves nothing: the agent itself may have been held up.
      const isAnswer = failure === null || failure.includes('ECONNREFUSED');
      const found = isAnswer ? { member, listens: failure === null } : known;
      return found === undefined ? [] : [[key, found] as const];
    });
    this.#listens = new Map((await Promise.all(checks)).flat());
  }
}

/** The address from which this machine reaches `ip`; null without a route. No packet is sent. */
async function sourceTowards(ip: string): Promise<string | null> {
  const socket = createSocket(isIP(ip) === 6 ? 'udp6' : 'udp4');
  try {
    socket.connect(9, ip);
    await once(socket, 'connect');
    return socket.address().address;
  } catch {
    return null;
  } finally {
    socket.close();
  }
}
