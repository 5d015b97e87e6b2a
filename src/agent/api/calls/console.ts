/** The calls about the console's logins and tokens. Only those about tokens need a leading agent. */
import * as z from 'zod';
import { changeDocument, readDocument } from '../../../consensus/change.ts';
import { CONSOLE_KEY } from '../../../consensus/store.ts';
import type { ConsoleDocument } from '../../../contract/console.ts';
import { STATUS } from '../../../contract/status.ts';
import { CONSOLE_ROLES, SESSION_MS } from '../../../model/console.ts';
import { withApiToken, withEnded, withoutApiToken } from '../../logins/grants.ts';
import { drawSecret, hashSecret } from '../../identity/token.ts';
import { ADMINISTRATOR } from '../../rpc/rights.ts';
import { call, name, nothing, stored } from '../define.ts';

const COMMON = { since: '0.2.0', callers: ADMINISTRATOR } as const;
const LONGEST_TOKEN_MS = 3_660 * 86_400_000;

const role = z.enum(CONSOLE_ROLES);
const origin = z.string().describe("the scheme, address and port of the host's console");
const listed = z.object({ name, role, created: z.string(), expires: z.string() });
const iso = (time: number): string => new Date(time).toISOString();

export const open = call({
  name: 'POST /v1/console/open',
  summary: "Opens the port of the asked agent's console, with the newest tokens in force",
  ...COMMON,
  request: nothing,
  answer: z.object({ origin }),
}).handledBy(async ({ store, services }) => {
  await store.read(CONSOLE_KEY);
  return { origin: await services.console.open() };
});

export const link = call({
  name: 'POST /v1/console/link',
  summary: "Creates a one-time login for the asked agent's console",
  ...COMMON,
  request: z.object({
    role,
    ttlMs: z.number().positive().max(SESSION_MS),
    login: name.exactOptional().describe('continue this login of another host, for `ttlMs`'),
  }),
  answer: z.object({ origin, secret: z.string(), expires: z.string() }),
}).handledBy((agent, wish) => agent.services.console.invite(wish));

export const redeem = call({
  name: 'POST /v1/console/redeem',
  summary: 'Exchanges a one-time login for a session',
  ...COMMON,
  request: z.object({ secret: name, from: name.describe("the browser's address") }),
  answer: z.object({ secret: z.string(), expires: z.string() }),
}).handledBy((agent, { secret, from }) => agent.services.console.redeem(secret, from));

export const logout = call({
  name: 'POST /v1/console/logout',
  summary: "Ends logins on the asked agent's host. The leading agent records that for absent hosts",
  ...COMMON,
  request: z.object({ login: name.nullable().describe('null: all') }),
  answer: z.object({ logins: z.array(name) }),
}).handledBy(async (agent, { login }) => {
  const logins = await agent.services.console.logOut(login);
  const ended = login === null ? logins : [login];
  if (agent.isDecider && ended.length > 0)
    await changeDocument<ConsoleDocument>(agent.store, CONSOLE_KEY, (before) =>
      withEnded(before, ended, Date.now()),
    );
  return { logins };
});

export const lastKnown = call({
  name: 'GET /v1/console/last-status',
  summary: 'The last status that the asked agent has received, however old it is',
  ...COMMON,
  request: nothing,
  answer: z.object({ last: z.object({ status: stored(STATUS), ageMs: z.number() }).nullable() }),
}).handledBy(async (agent) => ({ last: agent.agedStatus() }));

export const createToken = call({
  name: 'POST /v1/console/token',
  summary: "Creates a token for the console's API",
  ...COMMON,
  leader: true,
  once: true,
  request: z.object({
    name: z.string().regex(/^[a-z\d][\w.-]{0,62}$/i),
    role,
    ttlMs: z.number().positive().max(LONGEST_TOKEN_MS),
  }),
  answer: listed.extend({ token: z.string() }),
}).handledBy(async (agent, wish) => {
  const token = `pgorbit-api-${drawSecret()}`;
  const created = Date.now();
  const expires = created + wish.ttlMs;
  await changeDocument<ConsoleDocument>(agent.store, CONSOLE_KEY, (before) =>
    withApiToken(before, wish.name, { hash: hashSecret(token), role: wish.role, created, expires }),
  );
  const message = `the ${wish.role}'s token ${wish.name} was created, and is valid until ${iso(expires)}`;
  agent.tell({ level: 'info', kind: 'console-token-created', message });
  return { name: wish.name, role: wish.role, created: iso(created), expires: iso(expires), token };
});

export const tokens = call({
  name: 'GET /v1/console/tokens',
  summary: "The tokens for the console's API",
  ...COMMON,
  leader: true,
  request: nothing,
  answer: z.object({ tokens: z.array(listed) }),
}).handledBy(async ({ store }) => {
  const document = await readDocument<ConsoleDocument>(store, CONSOLE_KEY);
  return {
    tokens: Object.entries(document?.tokens ?? {}).map(([key, token]) => ({
      name: key,
      role: token.role,
      created: iso(token.created),
      expires: iso(token.expires),
    })),
  };
});

export const revoke = call({
  name: 'POST /v1/console/revoke',
  summary: "Revokes a token for the console's API",
  ...COMMON,
  leader: true,
  request: z.object({ name }),
  answer: nothing,
}).handledBy(async (agent, wish) => {
  await changeDocument<ConsoleDocument>(agent.store, CONSOLE_KEY, (before) =>
    withoutApiToken(before, wish.name),
  );
  const message = `the token ${wish.name} was revoked`;
  agent.tell({ level: 'info', kind: 'console-token-revoked', message });
  return {};
});
