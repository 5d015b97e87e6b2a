/**
 * The calls that this agent answers. A call that only the leading agent can answer is forwarded to
 * it. Which caller may make which call is defined in rpc/rights.ts.
 */
import { join } from 'node:path';
import type { Calls, ClusterDocument } from '../../model/api.ts';
import type { Agent } from '../agent.ts';
import { currentStatus } from '../status/current-status.ts';
import { setLock, refuseIfLocked } from '../leading/change-lock.ts';
import { withoutVote, allByLeader } from '../leading/leader.ts';
import { checkRequest } from './public-api.ts';
import { findPort, choosePorts } from '../host/ports.ts';
import { reclaimWal } from '../host/reclaim.ts';
import { siteHandlers } from '../site/handlers.ts';
import { ofLeading } from '../site/leading.ts';
import { refuseUnstartable, startNeeds } from '../host/start-needs.ts';
import type { Handlers } from '../rpc/server.ts';
import { PgorbitError } from '../../system/errors.ts';
import { memberDir } from '../../system/home.ts';
import { readLog } from '../../system/tail.ts';
import { withPassword } from '../../engine/accounts.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { changeDocument } from '../../consensus/change.ts';
import { SECRETS_KEY, SITE_KEY, SPEC_KEY } from '../../consensus/store.ts';
import { RELEASE } from '../../contract/release.ts';
import { announceDatanodes, recallDatanodes } from '../host/distributed.ts';
import { datanodeChanges } from '../../decide/cluster/shards.ts';
import { backupHandler } from './backups.ts';
import { certificatesIn, fingerprintOf } from '../identity/ca.ts';
import { compareSpecs } from '../../decide/cluster/compare.ts';
import { editCluster, settledSpec } from '../../decide/cluster/edit.ts';
import { findEngine } from '../../engine/find.ts';
import { refuseBadSettings } from '../../engine/refused-settings.ts';

export function handlersOf(agent: Agent): Handlers {
  return {
    ...ownHandlers(agent),
    ...allByLeader(agent, { ...deciderHandlers(agent), ...enrolmentHandlers(agent) }),
    ...siteHandlers(agent),
  };
}

/** The calls that every agent answers itself. */
function ownHandlers(agent: Agent): Handlers {
  return {
    'GET /v1/ping': async () => ({
      cluster: agent.config.cluster,
      clusterId: agent.config.clusterId,
      host: agent.config.host,
      pid: process.pid,
      version: RELEASE,
      release: RELEASE,
    }),
    'GET /v1/events': async ({ after, waitMs }, { signal }) => {
      const events = await agent.events.wait(Number(after), Number(waitMs), signal);
      return {
        events,
        sequence: events.at(-1)?.sequence ?? Math.max(Number(after), agent.events.sequence),
      };
    },
    'GET /v1/ca': async () => ({ ca: agent.credentials.identity.ca }),
    'GET /v1/trust': async () => ({
      trusts: certificatesIn(agent.credentials.identity.ca).map(fingerprintOf),
    }),
    'POST /v1/renew': async () => agent.renewCertificate(),
    'POST /v1/port': async (wish) => ({ port: await findPort(wish) }),
    'GET /v1/logs': async ({ group, member, offset, lines }, { caller, signal }) => {
      const record = agent.view.groups.get(group)?.record.members[member];
      if (record === undefined)
        throw new PgorbitError('no-such-member', `group ${group} has no member ${member}`);
      if (record.host !== agent.config.host) {
        if (!agent.mayForward()) throw withoutVote();
        return agent
          .clientOf(record.host)
          .call('GET /v1/logs', { group, member, offset, lines }, { signal, onBehalfOf: caller });
      }
      const file = join(
        memberDir(agent.home, agent.config.cluster, agent.config.host, group, member),
        'log',
        'postgresql.log',
      );
      return readLog(file, Number(offset), Number(lines));
    },
    'GET /v1/here': async () => ({
      document: agent.view.cluster?.document ?? null,
      detached: agent.members.detached(),
    }),
    'POST /v1/detach': async ({ group, member, owner }) =>
      agent.members.detach(group, member, owner),
    'POST /v1/drill': async (request, { signal }) => {
      const { group, member, checks, database } = checkRequest('POST /v1/drill', request);
      return agent.members.drill(group, member, checks, database, signal);
    },
    'POST /v1/backup': backupHandler(agent, 'POST /v1/backup'),
    'GET /v1/backups': backupHandler(agent, 'GET /v1/backups'),
    'POST /v1/shutdown': async ({ stopMembers, leave }) => {
      agent.shutDown({ stopMembers, leave: leave === true });
      return {};
    },
  };
}

/** The calls that only the leading agent answers. */
function deciderHandlers(agent: Agent): Handlers {
  return {
    'GET /v1/status': async () => currentStatus(agent),
    'GET /v1/cluster': async () => {
      const { cluster } = agent.view;
      return { revision: cluster?.revision ?? 0, document: cluster?.document ?? null };
    },
    'GET /v1/secrets': async () => ({
      secrets: agent.view.secrets,
    }),
    'POST /v1/password': async ({ password }) => {
      await changeDocument<SecretsDocument>(agent.store, SECRETS_KEY, (before) =>
        before === null ? null : withPassword(before, password),
      );
      return {};
    },
    'POST /v1/lock': async (request) => {
      await setLock(agent.store, agent.view, request);
      return {};
    },
    'POST /v1/apply': (request) => apply(agent, request),
    'POST /v1/edit': (request, { caller }) =>
      editInForce(agent, checkRequest('POST /v1/edit', request), caller),
    'POST /v1/operate': async (request) => ({
      id: await agent.decider.operate(checkRequest('POST /v1/operate', request)),
    }),
    'POST /v1/volume/usage': ({ volume }) => agent.volumes.measure(volume),
    'POST /v1/volume/reclaim': ({ volume }, context) =>
      reclaimWal(agent, volume, null, context.signal),
  };
}

async function apply(
  agent: Agent,
  request: Calls['POST /v1/apply']['request'],
): Promise<{ revision: number }> {
  const { view, store, config } = agent;
  if (request.document.id !== config.clusterId) {
    throw new PgorbitError(
      'other-cluster',
      `this is cluster ${config.cluster} with the id ${config.clusterId}; the manifest was made for ${request.document.id}`,
    );
  }
  refuseLostPrimary(agent, request.document);
  if (view.cluster !== null)
    await refuseUnstartable(view.cluster.document.spec, request.document.spec, () =>
      ofLeading(agent, startNeeds),
    );
  if (request.secrets !== undefined && view.secrets === null) {
    const written = await store.compareAndSet(SECRETS_KEY, 0, request.secrets);
    // If another `up` has written its secrets first, the cluster keeps those.
    if (!written.ok && written.current === null)
      throw new PgorbitError('state-conflict', 'the secrets could not be written');
  }
  if (request.authority !== undefined) await agent.enrolment.keepAuthority(request.authority);
  // Write this before the manifest: the groups of a standby site are copied from the other site,
  // never initialized.
  if (request.site !== undefined && view.site === null && view.cluster === null)
    await store.compareAndSet(SITE_KEY, 0, request.site);
  const conflict = new PgorbitError(
    'state-conflict',
    'the manifest was changed by someone else at the same time',
    { hint: 'look at the difference (`pgorbit up --dry-run`) and try again' },
  );
  if (request.revision !== (view.cluster?.revision ?? 0)) throw conflict;
  const shards = { view, host: config.host, ca: agent.credentials.identity.ca };
  const document = await announceDatanodes(shards, request.document);
  const result = await store.compareAndSet(SPEC_KEY, request.revision, document);
  if (!result.ok) {
    if (view.cluster !== null) await recallDatanodes(shards, document, view.cluster.document);
    throw conflict;
  }
  agent.decider.soon();
  return { revision: result.revision };
}

function refuseLostPrimary(agent: Agent, document: ClusterDocument): void {
  const { spec = document.spec, leaving = {} } = agent.view.cluster?.document ?? {};
  const removed = new Set(datanodeChanges(spec, document.spec).flatMap((change) => change.removed));
  for (const { record } of agent.view.groups.values()) {
    if (removed.has(record.group) || Object.hasOwn(leaving, record.group)) continue;
    const members = document.spec.groups[record.group]?.members;
    const holder = record.primary ?? record.promotion?.candidate;
    if (holder !== null && holder !== undefined && members?.[holder] === undefined) {
      throw new PgorbitError(
        'remove-primary',
        `${holder} is the primary of group ${record.group}: it can't be removed`,
        { hint: 'pgorbit switchover, then remove it' },
      );
    }
  }
}

/** The leading agent's calls about joining the cluster and about certificates. */
function enrolmentHandlers(agent: Agent): Handlers {
  const { enrolment, view } = agent;
  return {
    'GET /v1/hosts': async () => ({
      agents: Object.entries(view.agents ?? {}).map(([host, { address, port, control }]) => ({
        host,
        address,
        port,
        control: control === true || agent.voters().includes(host),
      })),
      tokens: Object.entries(view.tokens ?? {}).flatMap(([key, { expires, used }]) =>
        key.startsWith('join/')
          ? [
              {
                host: key.slice('join/'.length),
                expires: new Date(expires).toISOString(),
                used: used !== null,
              },
            ]
          : [],
      ),
    }),
    'POST /v1/token': (request) => enrolment.token(request),
    'POST /v1/join': (request) => enrolment.join(request),
    'POST /v1/login': (request) => enrolment.login(request),
    'POST /v1/certificate': ({ request }, { caller }) => enrolment.certify(request, caller),
    'POST /v1/rotate': ({ step }) => enrolment.rotateAuthority(step),
    'POST /v1/announce': async (request, context) => ({
      known: await enrolment.announce(context.caller, request, context.certificate),
    }),
  };
}

/**
 * `POST /v1/edit`: edits the manifest in force, for scripts and consoles that have no copy of it.
 * Checks on other machines, such as for free space, are left to the agents that carry out the
 * change.
 */
async function editInForce(
  agent: Agent,
  edit: Calls['POST /v1/edit']['request'],
  caller: string,
): Promise<Calls['POST /v1/edit']['answer']> {
  const { cluster, lock } = agent.view;
  refuseIfLocked(lock, null);
  if (cluster === null)
    throw new PgorbitError('operation-failed', 'the cluster is not set up yet', {
      hint: 'run `pgorbit up` to finish it',
    });
  const { document, revision } = cluster;
  const status = await currentStatus(agent);
  const current = { text: document.manifest, spec: document.spec, status };
  const { text, ...edited } = editCluster(edit, current);
  if (text === document.manifest) return { ...edited, revision };
  const spec = settledSpec(document, text);
  compareSpecs(document.spec, spec, status);
  if (edit.kind === 'set') await refuseBadSettings(await findEngine(spec.engine, agent.home), spec);
  await choosePorts(spec, async (host, wish) =>
    host === agent.config.host
      ? findPort(wish)
      : (await agent.clientOf(host).call('POST /v1/port', wish, { onBehalfOf: caller })).port,
  );
  const applied = await apply(agent, { revision, document: { ...document, manifest: text, spec } });
  return { ...edited, ...applied };
}
