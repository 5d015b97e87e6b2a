/** The calls for branches. Creations and removals continue in the background after the answer. */
import * as z from 'zod';
import { parseTarget } from '../../../backup/restore/target.ts';
import { placeBranch } from '../../../decide/cluster/branches.ts';
import { NAME } from '../../../manifest/names.ts';
import { type BranchStatus, LONGEST_TTL_S } from '../../../model/branch.ts';
import { PgorbitError, type ErrorReport } from '../../../system/errors.ts';
import type { Agent } from '../../agent.ts';
import { nameTaken } from '../../host/branches.ts';
import { ADMINISTRATOR } from '../../rpc/rights.ts';
import type { CallContext } from '../../rpc/server.ts';
import { allBranches, hostOf, order, ORDER_MS } from '../branches.ts';
import { call, name, nothing, onlyGroup, opaque, port, text } from '../define.ts';

/** How long a call waits for the end of a creation or a removal. */
const WAIT_MS = 1_000;

const branchName = z.string().regex(NAME);
const ttl = z.number().positive().max(LONGEST_TTL_S);
const ttlSeconds = ttl.exactOptional().describe('it is removed after this time');
const which = {
  name: branchName,
  host: name.exactOptional().describe('its host; default: all hosts are asked'),
};
const account = z.object({ user: z.string(), password: z.string() });

const status: z.ZodType<BranchStatus> = z.object({
  name,
  group: name,
  host: name,
  address: z.string(),
  port,
  state: z.enum(['creating', 'starting', 'running', 'stopped', 'failed', 'removing']),
  step: z.object({ text: z.string(), detail: text }).nullable(),
  from: text,
  at: text,
  data: z
    .object({
      how: z.enum(['snapshot', 'clone', 'copy', 'backup']),
      source: z.string().describe('a member, or the label of a backup'),
      lsn: z.string(),
      madeAt: z.string(),
      notes: z.array(z.string()),
    })
    .nullable(),
  expiresAt: text,
  pid: z.int().nullable(),
  error: opaque<ErrorReport | null>('why it has failed or does not run, or null'),
});
const outcome = z.object({ branch: status.nullable().describe('null if it does not exist') });
const outcomeOf = ({ branches }: { branches: BranchStatus[] }): z.output<typeof outcome> => ({
  branch: branches[0] ?? null,
});

const common = {
  since: '0.2.0',
  callers: ADMINISTRATOR,
  public: true,
  leader: true,
  forwardMs: ORDER_MS + 10_000,
} as const;

export const list = call({
  ...common,
  name: 'GET /v1/branches',
  summary: 'The branches of all hosts',
  request: nothing,
  answer: z.object({
    branches: z.array(status),
    unreachable: z.array(name).describe('the hosts whose branches are not known'),
  }),
}).handledBy((agent, _request, context) => allBranches(agent, context));

export const look = call({
  ...common,
  name: 'GET /v1/branch',
  summary: 'A branch; waits up to a second while it is being created or removed',
  request: z.strictObject(which),
  answer: outcome,
}).handledBy(async (agent, wanted, context) => {
  const host = await hostOf(agent, wanted, context);
  return outcomeOf(await order(agent, host, { do: 'look', name: wanted.name }, context));
});

export const login = call({
  ...common,
  name: 'GET /v1/branch/login',
  summary: 'The password of a role on a branch',
  request: z.strictObject({ ...which, user: name.exactOptional().describe('default: postgres') }),
  answer: z.object({ branch: status, account }),
}).handledBy(async (agent, wanted, context) => {
  const host = await hostOf(agent, wanted, context);
  const request = { do: 'login', name: wanted.name, user: wanted.user ?? null } as const;
  const answer = await order(agent, host, request, context);
  return { branch: answer.branches[0]!, account: answer.account! };
});

function place(
  { view: { cluster, groups } }: Agent,
  wanted: Parameters<typeof placeBranch>[2],
): ReturnType<typeof placeBranch> {
  if (cluster === null || cluster.document.stopped)
    throw new PgorbitError('operation-failed', 'the cluster does not run', {
      hint: '`pgorbit up` starts it',
    });
  if (wanted.at !== null) parseTarget(wanted.at);
  const records = [...groups.values()].map(({ record }) => record);
  return placeBranch(cluster.document.spec, records, wanted);
}

async function refuseTaken(agent: Agent, wanted: string, context: CallContext): Promise<void> {
  const { branches } = await allBranches(agent, context);
  if (branches.some((one) => one.name === wanted)) throw nameTaken(wanted);
}

export const plan = call({
  name: 'POST /v1/branch/plan',
  summary: 'Makes the checks for a new branch, and names its host; changes nothing',
  since: '0.2.0',
  callers: ADMINISTRATOR,
  leader: true,
  request: z.strictObject({ name: branchName, group: name, at: text }),
  answer: z.object({ host: name }),
}).handledBy(async (agent, wanted, context) => {
  const { host } = place(agent, { ...wanted, from: null });
  await refuseTaken(agent, wanted.name, context);
  return { host };
});

export const source = call({
  name: 'POST /v1/host/branch-source',
  summary: "Checks that the asked agent's host could give a branch its data; changes nothing",
  since: '0.2.0',
  callers: ADMINISTRATOR,
  request: z.strictObject({ group: name, from: text, at: text }),
  answer: z.object({
    member: text.describe('null for a point in time'),
    clones: z.boolean(),
    restores: z.boolean().describe('from a backup, if there is one'),
  }),
}).handledBy(({ services }, origin) => services.branches.source(origin));

export const usage = call({
  name: 'GET /v1/host/branch-usage',
  summary:
    "Measures the bytes that each branch of the asked agent's host shares with no other copy",
  since: '0.2.0',
  callers: ADMINISTRATOR,
  request: nothing,
  answer: z.object({ bytes: z.record(z.string(), z.number()) }),
}).handledBy(async ({ services }) => ({ bytes: await services.branches.usage() }));

/** The names for which this agent is looking for a host. */
const claimed = new Set<string>();

export const create = call({
  ...common,
  once: true,
  name: 'POST /v1/branch/create',
  summary: 'Begins to create a branch',
  request: z.strictObject({
    name: branchName,
    group: onlyGroup,
    from: name.exactOptional().describe('the member to copy; default: the primary'),
    at: name
      .exactOptional()
      .describe(
        'in place of `from`: a time with its zone, a WAL position, a restore point, or latest',
      ),
    host: name.exactOptional().describe('default: that of the member, or the one that archives'),
    port: port.exactOptional(),
    ttlSeconds,
  }),
  answer: outcome,
}).handledBy(async (agent, wanted, context) => {
  const { from = null, at = null, group } = wanted;
  const { host, ...placed } = place(agent, { from, at, group });
  if (claimed.has(wanted.name)) throw nameTaken(wanted.name);
  claimed.add(wanted.name);
  try {
    await refuseTaken(agent, wanted.name, context);
    const rest = { at, port: wanted.port ?? null, ttlSeconds: wanted.ttlSeconds ?? null };
    const request = { do: 'create', name: wanted.name, ...placed, ...rest } as const;
    return outcomeOf(await order(agent, wanted.host ?? host, request, context));
  } finally {
    claimed.delete(wanted.name);
  }
});

export const reset = call({
  ...common,
  once: true,
  name: 'POST /v1/branch/reset',
  summary: 'Begins to replace the data of a branch by a new copy from the same origin',
  request: z.strictObject({ ...which, ttlSeconds }),
  answer: outcome,
}).handledBy(async (agent, wanted, context) => {
  const host = await hostOf(agent, wanted, context);
  const request = {
    do: 'reset',
    name: wanted.name,
    ttlSeconds: wanted.ttlSeconds ?? null,
  } as const;
  return outcomeOf(await order(agent, host, request, context));
});

export const remove = call({
  ...common,
  name: 'POST /v1/branch/remove',
  summary: 'Begins to remove a branch',
  request: z.strictObject(which),
  answer: outcome,
}).handledBy(async (agent, wanted, context) => {
  const host = await hostOf(agent, wanted, context);
  return outcomeOf(await order(agent, host, { do: 'remove', name: wanted.name }, context));
});

export const onHost = call({
  name: 'POST /v1/host/branches',
  summary: "Lists or changes the branches of the asked agent's host",
  since: '0.2.0',
  callers: ADMINISTRATOR,
  request: z.discriminatedUnion('do', [
    z.object({ do: z.literal('list') }),
    z.object({ do: z.literal('look'), name: branchName }),
    z.object({ do: z.literal('remove'), name: branchName }),
    z.object({ do: z.literal('login'), name: branchName, user: text }),
    z.object({ do: z.literal('reset'), name: branchName, ttlSeconds: ttl.nullable() }),
    z.object({
      do: z.literal('create'),
      name: branchName,
      group: name,
      from: text,
      at: text,
      port: port.nullable(),
      ttlSeconds: ttl.nullable(),
    }),
  ]),
  answer: z.object({ branches: z.array(status), account: account.exactOptional() }),
}).handledBy(async ({ services: { branches } }, request) => {
  if (request.do === 'list') return { branches: await branches.list() };
  if (request.do === 'create') await branches.create(request);
  if (request.do === 'reset') await branches.reset(request.name, request.ttlSeconds);
  if (request.do === 'remove') await branches.remove(request.name);
  const own = request.do === 'login' && {
    account: await branches.login(request.name, request.user),
  };
  const found = await branches.look(request.name, own ? 0 : WAIT_MS);
  return { branches: found === null ? [] : [found], ...own };
});
