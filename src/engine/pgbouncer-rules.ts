/**
 * Translates the manifest's rules for pg_hba.conf into the part of their syntax that PgBouncer 1.18
 * knows. It skips a line that it can't read, even one that rejects. Pure.
 */
import { isIP } from 'node:net';
import type { Token } from './access-rules.ts';
import { ALL_BITS, bitsOf, keywordOf, parseRule, type Rule } from './hba-rule.ts';

/** For each of these, PgBouncer asks for the password by SCRAM. */
const PASSWORDS = new Set(['scram-sha-256', 'md5', 'password', 'trust']);
export const EVERYWHERE: readonly string[] = ['0.0.0.0/0', '::/0'];

/** In PgBouncer's files, a quoted word is never a keyword. */
export const pgBouncerWord = (text: string): string => `"${text.replaceAll('"', '""')}"`;

/**
 * @param line a rule that checkHbaRule() has accepted
 * @returns no lines if the rule is for connections that PgBouncer does not accept
 */
export function pgBouncerRules(line: string): string[] | { obstacle: string } {
  const rule = parseRule(line);
  const { type, users, method } = rule;
  const databases = rule.databases.filter((one) => keywordOf(one) !== 'replication');
  if (type === 'local' || type === 'hostgssenc' || databases.length === 0) return [];
  const obstacle = obstacleIn({ ...rule, databases });
  if (obstacle !== null) return { obstacle };
  const names = (tokens: Token[], ...keywords: string[]): string =>
    tokens
      .map((one) => (keywords.includes(keywordOf(one)) ? one.text : pgBouncerWord(one.text)))
      .join();
  const kind = type === 'hostnogssenc' ? 'host' : type;
  const who = `${kind} ${names(databases, 'all', 'sameuser')} ${names(users, 'all')}`;
  return networksOf(rule).map(
    (network) => `${who} ${network} ${method === 'reject' ? method : 'scram-sha-256'}`,
  );
}

/** Whether the server may admit PgBouncer without a password. It avoids a Unix socket that would. */
export function isTrustingTcp(line: string): boolean {
  const { type, method } = parseRule(line);
  return type !== 'local' && method === 'trust';
}

function obstacleIn({ databases, users, address, method, options }: Rule): string | null {
  if (method !== 'reject' && !PASSWORDS.has(method)) return `the method \`${method}\``;
  if (options.length > 0) return `the option \`${options[0]!.split('=')[0]}\``;
  if ([...databases, ...users].some(({ text }) => text.startsWith('/')))
    return 'a regular expression';
  const group =
    databases.map(keywordOf).find((word) => word === 'samerole' || word === 'samegroup') ??
    users.map(keywordOf).find((word) => word.startsWith('+'));
  if (group !== undefined) return `\`${group}\`, and PgBouncer knows no memberships`;
  const isNetwork = keywordOf(address) === 'all' || isIP(address.text.split('/')[0]!) !== 0;
  return isNetwork ? null : `\`${address.text}\` in place of an IP address`;
}

/** PgBouncer never matches an address that has bits outside its mask, as in 10.1.2.3/8. */
function networksOf({ address, mask }: Rule): readonly string[] {
  if (keywordOf(address) === 'all') return EVERYWHERE;
  const [net = '', prefix] = address.text.split('/');
  const [parts, width, radix, separator] = isIP(net) === 4 ? [4, 8, 10, '.'] : [8, 16, 16, ':'];
  const bits =
    mask === undefined ? ALL_BITS << BigInt(parts * width - Number(prefix)) : bitsOf(mask);
  const written = (value: bigint): string =>
    Array.from({ length: parts }, (_, i) =>
      BigInt.asUintN(width, value >> BigInt((parts - 1 - i) * width)).toString(radix),
    ).join(separator);
  return [`${written(bitsOf(net) & bits)} ${written(bits)}`];
}
