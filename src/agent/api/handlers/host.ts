/** Answers the calls of common/api/calls/host.ts. */
import { RELEASE } from '../../../contract/release.ts';
import { findOwnPort } from '../../checks/own-host.ts';
import { UNSEALED } from '../../../contract/documents.ts';
import { seal } from '../../../common/identity/seal.ts';
import type { Handlers } from '../handler.ts';

export const HOST_HANDLERS = {
  'GET /v1/ping': async (agent) => ({
    cluster: agent.config.cluster,
    clusterId: agent.config.clusterId,
    host: agent.config.host,
    pid: process.pid,
    version: RELEASE,
    release: RELEASE,
  }),

  'GET /v1/here': async (agent) => {
    // The host's certificate alone must not be enough to read a secret.
    const { view, members, sealKey } = agent;
    const { authority, secrets } = view;
    return {
      document: view.cluster?.document ?? null,
      detached: members.detached(),
      parted: members.detached(),
      status: agent.lastStatus(),
      authority: authority === null || Object.hasOwn(authority.key, UNSEALED) ? null : authority,
      secrets: secrets === null ? null : seal(JSON.stringify(secrets), [sealKey]),
    };
  },

  'POST /v1/port': async (agent, wish) => ({ port: await findOwnPort(agent, wish) }),

  'POST /v1/detach': async (agent, { group, member, owner, ...wish }) =>
    agent.members.detach(group, member, owner, wish),

  'POST /v1/part': async (agent, { group, member, owner }) => {
    const answer = await agent.members.detach(group, member, owner);
    return { ...answer, parted: answer.detached };
  },

  'POST /v1/drill': (agent, { group, member, checks, database }, { signal }) =>
    agent.members.drill(group, member, checks, database, signal),

  'POST /v1/shutdown': async (agent, { stopMembers, leave }) => {
    agent.shutDown({ stopMembers, leave: leave === true });
    return {};
  },
} satisfies Partial<Handlers>;
