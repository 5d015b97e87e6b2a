/** Who may use the console, and what an agent and its console's process tell each other. */
import type { EventDraft } from '../system/event.ts';
import { hostPort } from '../system/host-port.ts';
import type { AgentAddress } from './agents.ts';
import { number, object, oneOf, optional, text, type TypeOf } from './schema.ts';

/** A viewer changes nothing. An operator also starts actions. */
export const CONSOLE_ROLES = ['viewer', 'operator'] as const;
export type ConsoleRole = (typeof CONSOLE_ROLES)[number];

export const SESSION_MS = 12 * 3_600_000;

/** A secret that is valid on one host. */
export const grant = object({
  /**
   * A link begins a login, and a ticket continues it on another host. Both are exchanged once for a
   * session, whose secret is in a cookie.
   */
  kind: oneOf('link', 'ticket', 'session'),
  hash: text,
  /** Identifies the login on all hosts. It is no secret. */
  login: text,
  /** Whom the link was made for. Only the one who makes it can choose this. */
  holder: optional(text),
  role: oneOf(...CONSOLE_ROLES),
  /** In milliseconds since 1970. */
  expires: number,
});
export type Grant = TypeOf<typeof grant>;

/** A token for the console's API, which is valid on all control hosts. */
export const apiToken = object({
  hash: text,
  role: oneOf(...CONSOLE_ROLES),
  /** Both in milliseconds since 1970. */
  created: number,
  expires: number,
});
export type ApiToken = TypeOf<typeof apiToken>;

/** What the console's process has to know to admit a request without asking the agent. */
export interface ConsoleState {
  grants: Grant[];
  /** By name. */
  tokens: Record<string, ApiToken>;
  agents: AgentAddress[];
  /** The host of the leading agent, as far as this agent knows. */
  leader: string | null;
  /** The control hosts, including this one, with their addresses in the manifest. */
  consoles: { host: string; address: string }[];
  /** Changes when the agent gets a new certificate, or trusts other authorities. */
  identity: string;
  /** The agent's certificate and key; null on loopback. */
  tls: { cert: string; key: string } | null;
}

/** The first argument of the console's process, as JSON. */
export interface ConsoleStart {
  home: string;
  cluster: string;
  clusterId: string;
  host: string;
  address: string;
  /** The inherited file descriptors: the listening sockets, and the connection that has started it. */
  listeners: number[];
  connection: number;
}

export interface ToConsole {
  serial: number;
  state: ConsoleState;
}

/** `taken` confirms that the state with this serial number is in force. */
export type FromConsole = { taken: number } | { event: EventDraft };

/** The console uses HTTPS, unless its host's address in the manifest is a loopback address. */
export const schemeOf = (address: string): 'http' | 'https' =>
  /^(localhost|::1|127(\.\d+){3})$/.test(address) ? 'http' : 'https';

export const originOf = (address: string, port: number | '*'): string =>
  `${schemeOf(address)}://${hostPort(address, port)}`;

/** Names the holder of a session in events. */
export const loginName = ({
  role,
  login,
  holder,
}: Pick<Grant, 'role' | 'login' | 'holder'>): string =>
  `${role === 'operator' ? 'an' : 'a'} ${role} (${holder ? `${holder}, ` : ''}login ${login})`;
