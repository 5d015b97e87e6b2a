/**
 * The part of the agents' API on which scripts and consoles may rely: the schemas of its requests
 * and answers, and the OpenAPI document. The compiler checks the schemas against the types of
 * `Calls`.
 */
import * as z from 'zod';
import type { CallName, Calls } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';

const name = z.string().min(1).max(256);
const port = z.int().min(1).max(65_535);
const text = z.string().nullable();
const number = z.number().nullable();
const group = name.exactOptional().describe('default: the only group');
const members = z.array(name).nullable().describe('null: all members of the group');
/** A value whose structure the OpenAPI document does not describe. */
const opaque = <T>(description: string) => z.custom<T>().describe(description);

type Status = Calls['GET /v1/status']['answer'];
type Group = Status['groups'][number];
type Member = Group['members'][number];

const error = z.object({
  code: z.string().describe('a stable word: docs/errors.md explains each'),
  message: z.string(),
  hint: z.string().exactOptional(),
});

const member = z.object({
  name,
  role: z.string().describe('primary, replica, logger or standby'),
  host: name,
  address: z.string(),
  port: z.int(),
  pid: number,
  state: z.string(),
  step: text.describe('what its agent does at present'),
  timeline: number,
  lsn: text,
  lagBytes: number,
  lagMs: number,
  upstream: text.describe('the member that it follows'),
  retainedBytes: number.describe('WAL that its replication slot retains'),
  voter: z.boolean(),
  synchronous: z.boolean(),
  pendingRestart: z.array(z.string()).describe('settings that wait for a restart'),
  release: z
    .object({ runs: z.string(), installed: z.string() })
    .nullable()
    .describe('of PostgreSQL: the one that runs, and the one that is installed on its host'),
  problems: opaque<Member['problems']>('an array of { code, level, message }'),
  error: opaque<Member['error']>('null, or the error that the member reports at present'),
});

const endpoints = z.object({ rw: text, ro: text, split: text });

const status = z.object({
  cluster: name,
  site: opaque<NonNullable<Status['site']>>(
    'for a cluster that is one of two sites',
  ).exactOptional(),
  agents: z.array(
    z.object({
      host: name,
      address: z.string(),
      port: z.int(),
      pid: number,
      state: z.enum(['leader', 'follower', 'unreachable']),
      voter: z.boolean(),
      release: text.describe('of pgorbit; null if it is not known'),
    }),
  ),
  groups: z.array(
    z.object({
      name,
      storage: z.string(),
      commit: z.string(),
      term: z.int(),
      primary: text,
      state: z.enum(['healthy', 'degraded', 'down']),
      reason: z.string(),
      engine: text,
      operation: text.describe('the operation that runs'),
      results: opaque<Group['results']>('an array of { id, kind, ok, message }, the latest last'),
      archive: opaque<Group['archive']>('the state of the WAL archive, or null'),
      routers: opaque<Group['routers']>('an array of { host, address, ports, pid, error }'),
      endpoints,
      members: z.array(member),
    }),
  ),
  volumes: opaque<Status['volumes']>('what each volume holds'),
  endpoints: endpoints.describe('those of the only group; null if there are several'),
});

const edit = z.discriminatedUnion('kind', [
  z.strictObject({
    kind: z.literal('add'),
    role: z.enum(['replica', 'logger', 'standby']),
    group,
    name: name.exactOptional().describe('default: the first of n1, n2, … that is free'),
    host: name.exactOptional().describe('default: the host with the fewest members'),
    port: port.exactOptional().describe('default: a free one'),
    path: z.string().startsWith('/').exactOptional().describe('the folder of its data'),
    volume: name.exactOptional().describe('for a standby: a volume of its own'),
    source: name.exactOptional().describe('for a standby: the member that it copies and follows'),
    rate: z
      .int()
      .min(1)
      .exactOptional()
      .describe('for a standby: the maximum rate of its copy, in bytes per second'),
  }),
  z.strictObject({ kind: z.literal('remove'), members: z.array(name).min(1) }),
  z.strictObject({ kind: z.literal('scale'), group, replicas: z.int().min(0).max(15) }),
  z.strictObject({
    kind: z.literal('set'),
    group,
    settings: z.record(name, z.string().nullable()).describe('null: the default of PostgreSQL'),
  }),
]);

const operation = z.discriminatedUnion('kind', [
  z.strictObject({
    kind: z.literal('switchover'),
    group: name,
    to: name.nullable().describe('null: the replica with the most WAL'),
  }),
  z.strictObject({
    kind: z.literal('promote'),
    group: name,
    member: name,
    force: z
      .boolean()
      .describe('must be true, to confirm that the old primary will be fenced permanently'),
    acceptLoss: z.boolean().exactOptional(),
  }),
  z.strictObject({
    kind: z.literal('restart'),
    group: name,
    members,
    primaryFirst: z.boolean().exactOptional(),
    switchover: z
      .boolean()
      .exactOptional()
      .describe('a replica takes over from the primary, which then starts again as a replica'),
  }),
  z.strictObject({ kind: z.literal('reload'), group: name, members }),
  z.strictObject({
    kind: z.literal('reclone'),
    group: name,
    members,
    drainMs: z.number().min(0).describe('how long to wait for the clients of a replica'),
  }),
]);

interface Described<K extends CallName> {
  summary: string;
  request: z.ZodType<Calls[K]['request']>;
  answer: z.ZodType<Calls[K]['answer']>;
}

const recoveryPoint = z.object({ timeline: z.int(), lsn: z.string(), time: text });

const repository = z
  .string()
  .regex(/^(\/|s3:\/\/)/)
  .exactOptional()
  .describe("a folder on the asked agent's host, or s3://BUCKET/PREFIX; default: `archive.to`");

const backup = z.looseObject({
  label: name,
  group: name,
  kind: z.enum(['full', 'incremental']),
  source: name.describe('the member that was copied'),
  stopLsn: z.string(),
  stoppedAt: z.string().describe('the earliest time to which it can be restored, ISO 8601'),
  bytes: z.int(),
});

const PUBLIC = {
  'GET /v1/status': {
    summary: 'The status of the cluster, as `pgorbit status --json` prints it',
    request: z.object({}) as z.ZodType<Record<string, never>>,
    answer: status,
  },
  'GET /v1/events': {
    summary: "The asked agent's events after a sequence number; waits for the first one",
    request: z.object({
      after: z.string().describe('the sequence number; 0: from the start'),
      waitMs: z.string().describe('how long to wait, ms'),
    }),
    answer: z.object({
      events: z.array(
        z.object({
          time: z.string(),
          sequence: z.int(),
          host: name,
          group: text,
          member: text,
          level: z.enum(['info', 'warning', 'error']),
          kind: z.string(),
          message: z.string(),
          operation: text,
        }),
      ),
      sequence: z.int().describe('for `after` of the next request'),
    }),
  },
  'POST /v1/edit': {
    summary: 'Adds or removes members, or changes settings, and returns when that is in force',
    request: edit,
    answer: z.object({
      revision: z.int(),
      added: z.array(name),
      removed: z.array(name),
      restarts: z.array(z.string()).describe('settings that take effect at the next restart'),
    }),
  },
  'POST /v1/operate': {
    summary: 'Begins an operation of a group; its result appears in the status under the id',
    request: operation,
    answer: z.object({ id: z.string() }),
  },
  'GET /v1/logs': {
    summary: "Lines of a member's log",
    request: z.object({
      group: name,
      member: name,
      offset: z.string().describe('from the last answer, or -1 for the end of the log'),
      lines: z.string().describe('the number of lines if `offset` is -1'),
    }),
    answer: z.object({ text: z.string(), offset: z.int() }),
  },
  'POST /v1/drill': {
    summary:
      "Promotes a temporary copy of a standby on the asked agent's host, and runs checks on it",
    request: z.strictObject({
      group: name,
      member: name,
      database: z.string(),
      checks: z.array(z.object({ name: z.string(), sql: z.string() })),
    }),
    answer: z.object({
      how: z.enum(['snapshot', 'clone', 'copy']),
      point: recoveryPoint,
      seconds: z.object({ data: z.number(), answered: z.number() }),
      checks: z.array(z.object({ name: z.string(), ok: z.boolean(), message: z.string() })),
    }),
  },
  'POST /v1/backup': {
    summary: "Takes a backup on the asked agent's host, and returns when it is complete",
    request: z.strictObject({
      group,
      repository,
      source: name.exactOptional().describe("primary (the default), replica, or a member's name"),
      incremental: z.boolean().exactOptional(),
      checkpoint: z.enum(['fast', 'spread']).exactOptional().describe('default: fast'),
      rate: z.int().min(1).exactOptional().describe('the maximum rate, in bytes per second'),
    }),
    answer: z.object({ repository: z.string(), backups: z.array(backup) }),
  },
  'GET /v1/backups': {
    summary: "The cluster's backups in a repository, as `pgorbit backup ls --json` prints them",
    request: z.strictObject({ group: group.describe('default: all groups'), repository }),
    answer: z.object({
      repository: z.string(),
      backups: z.array(backup),
      damaged: z.array(z.object({ path: z.string(), message: z.string() })),
    }),
  },
  'POST /v1/site/switchover': {
    summary: 'Begins to make another site the primary site; the status shows the progress',
    request: z.object({ to: text.describe('null: the standby site') }),
    answer: z.object({ to: name }),
  },
  'POST /v1/site/promote': {
    summary: 'Makes this site the primary site after the other one was lost',
    request: z.strictObject({
      force: z.boolean().describe('confirms the loss of what this site has not received'),
    }),
    answer: z.object({ epoch: z.int(), points: z.record(name, recoveryPoint) }),
  },
} satisfies { [K in CallName]?: Described<K> };

/**
 * Checks a request against its schema.
 * @throws `usage` with the first field that is wrong
 */
export function checkRequest<K extends keyof typeof PUBLIC>(
  call: K,
  request: Calls[K]['request'],
): Calls[K]['request'] {
  const [issue] = PUBLIC[call].request.safeParse(request).error?.issues ?? [];
  if (issue === undefined) return request;
  throw new PgorbitError(
    'usage',
    `the request "${call}" is wrong at ${issue.path.join('.') || 'its top'}: ${issue.message}`,
    { hint: 'docs/api.md describes the requests' },
  );
}

/** The OpenAPI document, as JSON text. A test compares `schema/openapi.json` with it. */
export function openApi(): string {
  const json = (schema: z.ZodType): Record<string, unknown> => {
    const { $schema: _, ...rest } = z.toJSONSchema(schema, { unrepresentable: 'any' });
    return rest;
  };
  const content = (schema: z.ZodType) => ({
    content: { 'application/json': { schema: json(schema) } },
  });
  const paths = Object.entries(PUBLIC).map(([call, { summary, request, answer }]) => {
    const [method = '', path = ''] = call.split(' ');
    const { properties = {}, required = [] } = json(request) as z.core.JSONSchema.ObjectSchema;
    const query = Object.entries(properties).map(([parameter, schema]) => ({
      name: parameter,
      in: 'query',
      required: required.includes(parameter),
      schema,
    }));
    const operationOf = {
      summary,
      ...(method === 'GET'
        ? { parameters: query }
        : { requestBody: { required: true, ...content(request) } }),
      responses: {
        200: { description: 'done', ...content(answer) },
        default: { description: 'refused or failed', ...content(error) },
      },
    };
    return [path, { [method.toLowerCase()]: operationOf }];
  });
  const info = { title: 'pgorbit agent', version: 'v1' };
  return `${JSON.stringify({ openapi: '3.1.0', info, paths: Object.fromEntries(paths) }, null, 2)}\n`;
}
