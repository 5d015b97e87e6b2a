/** The calls that read and change the documents of the cluster, and begin operations. */
import * as z from 'zod';
import { changeDocument } from '../../../consensus/change.ts';
import { SECRETS_KEY } from '../../../consensus/store.ts';
import { withPassword } from '../../../engine/accounts.ts';
import type { ClusterDocument, ClusterEdit, VolumeStatus } from '../../../model/api.ts';
import type { OperateRequest } from '../../../model/record.ts';
import type { SiteDocument } from '../../../model/site.ts';
import type { SecretsDocument } from '../../../model/spec.ts';
import { apply, editInForce } from '../apply.ts';
import { call, name, nothing, onlyGroup, opaque, port, text } from '../define.ts';
import { reclaimWal } from '../../host/reclaim.ts';
import { setLock } from '../../leading/change-lock.ts';
import { ADMINISTRATOR } from '../../rpc/rights.ts';

const members = z.array(name).nullable().describe('null: all members of the group');

const clusterEdit: z.ZodType<ClusterEdit> = z.discriminatedUnion('kind', [
  z.strictObject({
    kind: z.literal('add'),
    role: z.enum(['replica', 'logger', 'standby']),
    group: onlyGroup,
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
  z.strictObject({ kind: z.literal('scale'), group: onlyGroup, replicas: z.int().min(0).max(15) }),
  z.strictObject({
    kind: z.literal('set'),
    group: onlyGroup,
    settings: z.record(name, z.string().nullable()).describe('null: the default of PostgreSQL'),
  }),
]);

const operation: z.ZodType<OperateRequest> = z.discriminatedUnion('kind', [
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

export const inForce = call({
  name: 'GET /v1/cluster',
  summary: 'The cluster document, with the manifest in force',
  since: '0.1.0',
  callers: ADMINISTRATOR,
  leader: true,
  request: nothing,
  answer: z.object({ revision: z.int(), document: opaque<ClusterDocument | null>('the document') }),
}).handledBy(async (agent) => {
  const { cluster } = agent.view;
  return { revision: cluster?.revision ?? 0, document: cluster?.document ?? null };
});

export const secrets = call({
  name: 'GET /v1/secrets',
  summary: 'The PostgreSQL accounts of the cluster',
  since: '0.1.0',
  callers: ADMINISTRATOR,
  leader: true,
  request: nothing,
  answer: z.object({ secrets: opaque<SecretsDocument | null>('the document') }),
}).handledBy(async (agent) => ({
  secrets: agent.view.secrets,
}));

/** The agents set the password again if a failover has lost the change. */
export const storePassword = call({
  name: 'POST /v1/password',
  summary: 'Stores the new password of the superuser',
  since: '0.1.0',
  callers: ADMINISTRATOR,
  leader: true,
  request: z.object({ password: z.string().min(1) }),
  answer: nothing,
}).handledBy(async (agent, { password }) => {
  await changeDocument<SecretsDocument>(agent.store, SECRETS_KEY, (before) =>
    before === null ? null : withPassword(before, password),
  );
  return {};
});

export const lock = call({
  name: 'POST /v1/lock',
  summary: 'Takes or renews the lock for changes, or releases it',
  since: '0.1.0',
  callers: ADMINISTRATOR,
  leader: true,
  request: z.object({
    holder: z.string().describe('the machine and the PGORBIT_HOME of the command'),
    command: text.describe('null releases the lock'),
  }),
  answer: nothing,
}).handledBy(async (agent, request) => {
  await setLock(agent.store, agent.view, request);
  return {};
});

export const replaceDocument = call({
  name: 'POST /v1/apply',
  summary: 'Replaces the cluster document, unless it has changed',
  since: '0.1.0',
  callers: ADMINISTRATOR,
  leader: true,
  forwardMs: 60_000,
  request: z.object({
    revision: z.int().min(0).describe('the revision that is replaced; 0: there is none yet'),
    document: opaque<ClusterDocument>('the document'),
    secrets: opaque<SecretsDocument>('the document').exactOptional(),
    authority: z.object({ cert: z.string(), key: z.string() }).exactOptional(),
    site: opaque<SiteDocument>('the document').exactOptional(),
  }),
  answer: z.object({ revision: z.int() }),
}).handledBy(apply);

export const edit = call({
  name: 'POST /v1/edit',
  summary: 'Adds or removes members, or changes settings, and returns when that is in force',
  since: '0.1.0',
  callers: ADMINISTRATOR,
  public: true,
  leader: true,
  forwardMs: 60_000,
  once: true,
  request: clusterEdit,
  answer: z.object({
    revision: z.int(),
    added: z.array(name),
    removed: z.array(name),
    restarts: z.array(z.string()).describe('settings that take effect at the next restart'),
  }),
}).handledBy((agent, request, { caller }) => editInForce(agent, request, caller));

export const operate = call({
  name: 'POST /v1/operate',
  summary: 'Begins an operation of a group; its result appears in the status under the id',
  since: '0.1.0',
  callers: ADMINISTRATOR,
  public: true,
  leader: true,
  request: operation,
  answer: z.object({ id: z.string() }),
}).handledBy(async (agent, request) => ({ id: await agent.decider.operate(request) }));

export const volumeUsage = call({
  name: 'POST /v1/volume/usage',
  summary: 'Measures what the members of a volume occupy',
  since: '0.1.0',
  callers: ADMINISTRATOR,
  leader: true,
  forwardMs: 600_000,
  request: z.object({ volume: name }),
  answer: opaque<VolumeStatus>('what the volume holds'),
}).handledBy((agent, { volume }) => agent.volumes.measure(volume));

export const volumeReclaim = call({
  name: 'POST /v1/volume/reclaim',
  summary: 'Makes the members of a volume share their identical WAL segments',
  since: '0.1.0',
  callers: ADMINISTRATOR,
  leader: true,
  forwardMs: 600_000,
  request: z.object({ volume: name }),
  answer: z.object({ freed: z.number(), segments: z.int() }),
}).handledBy((agent, { volume }, context) => reclaimWal(agent, volume, null, context.signal));
