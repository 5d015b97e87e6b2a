/** The parts of a rule for pg_hba.conf that checkHbaRule() has accepted. Pure. */
import { isIP, isIPv4 } from 'node:net';
import { tokensOfRule, type Token } from './access-rules.ts';

export interface Rule {
  type: string;
  databases: Token[];
  users: Token[];
  /** A keyword, a host name, or an IP address with or without the length of its prefix. */
  address: Token;
  /** The mask, if it is a field of its own. */
  mask: string | undefined;
  method: string;
  options: string[];
}

export const keywordOf = ({ text, isQuoted }: Token): string => (isQuoted ? '' : text);

export function parseRule(line: string): Rule {
  const fields = tokensOfRule(line);
  if ('message' in fields) throw new Error(fields.message);
  const [[first] = [], databases = [], users = [], ...rest] = fields;
  const type = first!.text;
  const address = type === 'local' ? first! : rest.shift()![0]!;
  const mask = isIP(address.text) === 0 ? undefined : rest.shift()![0]!.text;
  const [method = '', ...options] = rest.flat().map(({ text }) => text);
  return { type, databases, users, address, mask, method, options };
}

export function admitsPlain(line: string): boolean {
  const { type, method } = parseRule(line);
  return type !== 'local' && type !== 'hostssl' && method !== 'reject';
}

/** Writes the fields that select connections, which are those before the method. */
export function selectorOf({ type, databases, users, address, mask }: Rule): string[] {
  const written = (field: Token[]): string => field.map(wordOf).join(',');
  const from = type === 'local' ? [] : [wordOf(address), ...(mask === undefined ? [] : [mask])];
  return [type, written(databases), written(users), ...from];
}

/** In `+"my group"`, only a part of the word is quoted, and the plus sign keeps its meaning. */
function wordOf({ text, isQuoted }: Token): string {
  const quoted = (part: string): string => `"${part.replaceAll('"', '""')}"`;
  return isQuoted ? quoted(text) : text.replace(/[\s,"#].*/, quoted);
}

/** Whether the rule is for this IP address; null if that depends on the machine or on names. */
export function coversAddress({ address: wanted, mask }: Rule, address: string): boolean | null {
  if (keywordOf(wanted) === 'all') return true;
  const [net = '', prefix] = wanted.text.split('/');
  if (isIP(net) === 0) return null;
  const hostBits = BigInt((isIPv4(net) ? 32 : 128) - Number(prefix ?? 0));
  return isIn(address, net, mask === undefined ? ALL_BITS << hostBits : bitsOf(mask));
}

export const ALL_BITS = -1n;

/** An address of one family never matches a network of the other. A mask may have gaps. */
export const isIn = (address: string, net: string, mask: bigint): boolean =>
  isIP(address) === isIP(net) && ((bitsOf(address) ^ bitsOf(net)) & mask) === 0n;

export function bitsOf(address: string): bigint {
  if (isIPv4(address))
    return address.split('.').reduce((bits, part) => (bits << 8n) | BigInt(part), 0n);
  // The URL parser turns an IPv4 address at the end into two groups.
  const plain = new URL(`tcp://[${address.replace(/%.*/, '')}]`).hostname.slice(1, -1);
  const [head = [], tail = []] = plain.split('::').map((half) => half.split(':').filter(Boolean));
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill('0'), ...tail];
  return groups.reduce((bits, group) => (bits << 16n) | BigInt(`0x${group}`), 0n);
}
