/** An address with its port, as in URIs and messages. */

/** An IPv6 address gets brackets, because its colons could not be told from that of the port. */
export const hostPort = (host: string, port: number | string | null): string =>
  `${host.includes(':') ? `[${host}]` : host}:${port}`;

/** Reads `HOST:PORT`, with or without those brackets; null if there is no port. */
export function parseHostPort(text: string): { host: string; port: number } | null {
  const [, inBrackets, plain, port] = /^(?:\[(.+)\]|(.+)):(\d+)$/.exec(text) ?? [];
  return port === undefined ? null : { host: inBrackets ?? plain!, port: Number(port) };
}
