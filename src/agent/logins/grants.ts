/** How links, tickets, sessions and tokens come and go. Pure functions. */
import type { ConsoleDocument } from '../../contract/console.ts';
import { SESSION_MS, type ApiToken, type Grant } from '../../model/console.ts';
import { PgorbitError } from '../../system/errors.ts';

/** Beyond these numbers the oldest are dropped. Each open tab holds a ticket. */
const PER_LOGIN = 16;
const PER_HOST = 1_000;
const MOST_TOKENS = 100;

const EMPTY: ConsoleDocument = { tokens: {}, ended: {} };

export const validGrants = (
  grants: readonly Grant[],
  document: ConsoleDocument | null,
  now: number,
): Grant[] =>
  grants.filter(
    ({ login, expires }) => expires > now && !Object.hasOwn(document?.ended ?? {}, login),
  );

/** One login can't displace the others, and its tickets can't displace its sessions. */
export function withGrant(grants: readonly Grant[], added: Grant): Grant[] {
  const all = [...grants, added];
  const alike = all.filter(({ login, kind }) => login === added.login && kind === added.kind);
  const dropped = new Set(alike.slice(0, -PER_LOGIN));
  const kept = all.filter((grant) => !dropped.has(grant));
  if (kept.length <= PER_HOST) return kept;
  const oldest = kept.find(({ kind }) => kind === 'ticket') ?? kept[0];
  return kept.filter((grant) => grant !== oldest);
}

/**
 * Exchanges a link or a ticket for a session. A ticket does not prolong its login.
 * @param grants the valid ones
 * @throws PgorbitError `token-invalid`
 */
export function redeem(
  grants: readonly Grant[],
  hashes: { shown: string; session: string },
  now: number,
): { grants: Grant[]; used: Grant; session: Grant } {
  const used = grants.find(({ kind, hash }) => kind !== 'session' && hash === hashes.shown);
  if (used === undefined)
    throw new PgorbitError('token-invalid', 'the link was used already, or has expired', {
      hint: '`pgorbit console` makes a new one',
    });
  const expires = used.kind === 'link' ? now + SESSION_MS : used.expires;
  const session: Grant = { ...used, kind: 'session', hash: hashes.session, expires };
  const others = grants.filter((grant) => grant !== used);
  return { grants: withGrant(others, session), used, session };
}

export function withEnded(
  document: ConsoleDocument | null,
  logins: readonly string[],
  now: number,
): ConsoleDocument {
  const before = document ?? EMPTY;
  const ended = [
    ...Object.entries(before.ended).filter(([, expires]) => expires > now),
    ...logins.map((login) => [login, now + SESSION_MS] as const),
  ];
  return { ...before, ended: Object.fromEntries(ended.slice(-PER_HOST)) };
}

/** An expired token is listed until its name or its place is needed. Throws `usage`. */
export function withApiToken(
  document: ConsoleDocument | null,
  name: string,
  token: ApiToken,
): ConsoleDocument {
  const before = document ?? EMPTY;
  const all = Object.entries(before.tokens);
  const valid = all.filter(([, { expires }]) => expires > token.created);
  if (valid.some(([other]) => other === name))
    throw new PgorbitError('usage', `there is a token ${name} already`, {
      hint: `choose another name, or run \`pgorbit console revoke ${name}\` first`,
    });
  if (valid.length >= MOST_TOKENS)
    throw new PgorbitError('usage', `the cluster has ${MOST_TOKENS} tokens, which is the limit`, {
      hint: '`pgorbit console tokens` lists them, and `pgorbit console revoke NAME` removes one',
    });
  const kept = all.length < MOST_TOKENS ? all : valid;
  return { ...before, tokens: Object.fromEntries([...kept, [name, token]]) };
}

/** @throws PgorbitError `usage` if there is no such token */
export function withoutApiToken(document: ConsoleDocument | null, name: string): ConsoleDocument {
  const before = document ?? EMPTY;
  if (!Object.hasOwn(before.tokens, name))
    throw new PgorbitError('usage', `there is no token ${JSON.stringify(name)}`, {
      hint: '`pgorbit console tokens` lists them',
    });
  const tokens = Object.entries(before.tokens).filter(([other]) => other !== name);
  return { ...before, tokens: Object.fromEntries(tokens) };
}
