/**
 * The page's connection to the console's server. It reopens the stream when that breaks, and moves
 * to another control host if this one stays away.
 */
import type { ErrorReport } from '../../system/errors.ts';
import type { OrbitEvent } from '../../system/event.ts';
import { FORGERY_HEADER, type Session, type Ticket, type Tickets } from '../api/session.ts';
import type { State } from '../api/stream.ts';

export type Link =
  | { state: 'open' }
  /**
   * The server does not answer, and the page keeps trying. It moves to one of `others` by itself if
   * it can probe it. It can't if the browser distrusts the certificate, so offer them, with moveTo().
   */
  | { state: 'lost'; others: string[] }
  /** The session has expired, or was logged out. `pgorbit console` gives a new one. */
  | { state: 'ended' };

export interface Listeners {
  session: (session: Session) => void;
  link: (link: Link) => void;
  state: (state: State) => void;
  /** They may be known already: an event is identified by its host and sequence number. */
  events: (events: OrbitEvent[]) => void;
}

/** What get() and post() throw. `status` is 0 if the server did not answer. */
export class ApiError extends Error {
  readonly status: number;
  readonly report: ErrorReport;

  constructor(status: number, report: ErrorReport) {
    super(report.message);
    this.status = status;
    this.report = report;
  }
}

/** The server sends something every second. */
const SILENCE_MS = 5_000;
const RETRY_MS = 500;
/** A probe may have to wait for the other host's process to start. */
const PROBE_MS = 10_000;
const TICKETS_EVERY_MS = 10_000;

let listeners: Listeners | undefined;
let session: Session | undefined;
let stream: EventSource | undefined;
let timer: number | undefined;
let link: Link['state'] | 'moving' | undefined;
let isProbing = false;
/** Whether this tab is hidden, and leaves its connection to others. */
let isResting = true;
let ticketsAskedAt = -Infinity;
/** By host. `pid` is that of its agent: a new agent may have lost the ticket, or have another port. */
const tickets = new Map<string, Ticket & { pid: number | null | undefined }>();

async function request<T>(path: string, init: RequestInit): Promise<T> {
  let response: Response;
  let body: unknown;
  try {
    response = await fetch(path, init);
    body = await response.json();
  } catch (error) {
    if (init.signal?.aborted) throw error;
    throw new ApiError(0, { code: 'agent-unreachable', message: 'the console does not answer' });
  }
  if (response.ok) return body as T;
  if (response.status === 401) end();
  throw new ApiError(response.status, body as ErrorReport);
}

/** Values of `query` that are undefined are left out. */
export function get<T>(
  path: `/api/${string}`,
  query: Record<string, string | number | undefined> = {},
  signal: AbortSignal | null = null,
): Promise<T> {
  const given = Object.entries(query).filter(([, value]) => value !== undefined);
  const search = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  return request(given.length === 0 ? path : `${path}?${search}`, { signal });
}

export async function post<T>(
  path: `/api/${string}`,
  body: object = {},
  signal: AbortSignal | null = null,
): Promise<T> {
  const send = ({ forgeryToken }: Session): Promise<T> =>
    request(path, {
      method: 'POST',
      headers: { 'content-type': 'application/json', [FORGERY_HEADER]: forgeryToken ?? '' },
      body: JSON.stringify(body),
      signal,
    });
  const known = session ?? (await readSession(signal));
  return send(known).catch(async (error: unknown) => {
    if (!(error instanceof ApiError) || error.status !== 403) throw error;
    // Another tab may have logged in, and replaced the cookie.
    const current = await readSession(signal);
    if (current.forgeryToken === known.forgeryToken) throw error;
    return send(current);
  });
}

async function readSession(signal: AbortSignal | null): Promise<Session> {
  const current = await get<Session>('/api/session', {}, signal);
  // After an upgrade, or if another cluster has taken the port, this page no longer fits.
  if (session && (session.release !== current.release || session.cluster !== current.cluster))
    location.reload();
  session = current;
  listeners?.session(session);
  return session;
}

/** Ends the session on all hosts. Throws like post(). */
export async function logOut(): Promise<void> {
  await post('/api/logout');
  end();
}

/**
 * Opens the stream, and keeps it open. Call it once. A browser has six connections to a server, so
 * at most one hidden tab keeps its stream, for the state in its title.
 */
export function connect(to: Listeners): void {
  listeners = to;
  let hasLock = false;
  const follow = (): void => {
    const rests = document.hidden && !hasLock;
    if (rests === isResting || isOver()) return;
    isResting = rests;
    clearTimeout(timer);
    stream?.close();
    if (!rests) void open();
  };
  document.addEventListener('visibilitychange', follow);
  follow();
  // There are no locks on a page that the browser thinks insecure.
  void navigator.locks?.request('stream', () => {
    hasLock = true;
    follow();
    return new Promise(() => undefined);
  });
}

/** Goes to the same view on one of the `others` of a lost link. */
export function moveTo(host: string): void {
  const ticket = tickets.get(host);
  if (ticket === undefined) return;
  location.replace(`${ticket.url}&view=${encodeURIComponent(location.hash.slice(1))}`);
}

const isOver = (): boolean => link === 'ended' || link === 'moving';

function after(ms: number, work: () => unknown): void {
  clearTimeout(timer);
  timer = window.setTimeout(work, ms);
}

function end(): void {
  clearTimeout(timer);
  stream?.close();
  tickets.clear();
  link = 'ended';
  listeners?.link({ state: link });
}

async function open(): Promise<void> {
  try {
    await readSession(AbortSignal.timeout(SILENCE_MS));
  } catch (error) {
    if (isOver() || isResting) return;
    if (error instanceof ApiError && error.status !== 0) return after(2 * RETRY_MS, open);
    link = 'lost';
    listeners?.link({ state: link, others: [...tickets.keys()].sort() });
    void probe();
    return after(RETRY_MS, open);
  }
  if (isOver() || isResting) return;
  stream?.close();
  const reopen = (): void => {
    stream?.close();
    after(RETRY_MS, open);
  };
  after(SILENCE_MS, reopen);
  stream = new EventSource('/api/stream');
  stream.addEventListener('error', reopen);
  stream.addEventListener('end', end);
  stream.addEventListener('events', ({ data }) => listeners?.events(JSON.parse(data as string)));
  stream.addEventListener('state', ({ data }) => {
    after(SILENCE_MS, reopen);
    if (link !== 'open') listeners?.link({ state: (link = 'open') });
    const state = JSON.parse(data as string) as State;
    listeners?.state(state);
    void fetchTickets(state);
  });
}

/** Keeps a ticket for each other control host that answers. */
async function fetchTickets({ live, leaderless }: State): Promise<void> {
  if (performance.now() - ticketsAskedAt < TICKETS_EVERY_MS) return;
  const lacking = ((leaderless?.local ?? live?.status)?.agents ?? []).filter(
    ({ host, voter, state, pid }) =>
      voter && state !== 'unreachable' && host !== session?.host && tickets.get(host)?.pid !== pid,
  );
  if (lacking.length === 0) return;
  ticketsAskedAt = performance.now();
  const hosts = lacking.map(({ host }) => host);
  const answer = await post<Tickets>('/api/tickets', { hosts }).catch(() => null);
  for (const ticket of answer?.tickets ?? [])
    tickets.set(ticket.host, { ...ticket, pid: lacking[hosts.indexOf(ticket.host)]?.pid });
}

/** Moves to the first host that proves to know its ticket, unless this one is back by then. */
async function probe(): Promise<void> {
  if (isProbing) return;
  isProbing = true;
  // The content security policy can't allow an IPv6 address.
  const allowed = [...tickets.values()].filter((ticket) => !ticket.probe.includes('['));
  const host = await Promise.any(
    allowed.map(async (ticket) => {
      const response = await fetch(ticket.probe, { signal: AbortSignal.timeout(PROBE_MS) });
      if ((await response.text()) !== ticket.proof) throw new Error('another server answers');
      return ticket.host;
    }),
  ).catch(() => null);
  isProbing = false;
  if (host === null || link !== 'lost') return;
  link = 'moving';
  moveTo(host);
}
