/** Answers the calls of common/api/calls/enrolment.ts. */
import { noticeFor } from '../../membership/departed.ts';
import { certificatesIn, fingerprintOf } from '../../../common/identity/ca.ts';
import type { Handlers } from '../handler.ts';
import { begunBy } from '../../rpc/server.ts';

export const ENROLMENT_HANDLERS = {
  'GET /v1/hosts': async (agent) => ({
    agents: Object.entries(agent.view.agents ?? {}).map(([host, entry]) => ({
      host,
      address: entry.address,
      port: entry.port,
      control: entry.control === true || agent.voters().includes(host),
    })),
    departed: (agent.view.departed?.machines ?? []).map(({ host }) => host),
    tokens: Object.entries(agent.view.tokens ?? {}).flatMap(([key, { expires, used }]) =>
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

  'POST /v1/token': (agent, request, context) =>
    agent.enrolment.token(request, begunBy(context).by),

  'GET /v1/ca': async (agent) => ({ ca: agent.credentials.identity.ca }),

  'POST /v1/notice': async ({ view }, { certificate }) => ({
    notice: noticeFor(certificate, view.departed, view.change?.document.running?.retiring ?? []),
  }),

  'POST /v1/join': (agent, request) => agent.enrolment.join(request),

  'POST /v1/login': (agent, request) => agent.enrolment.login(request),

  'POST /v1/certificate': (agent, { request }, { caller, by }) =>
    agent.enrolment.certify(request, caller, by),

  'POST /v1/announce': async (agent, request, context) => ({
    known: await agent.enrolment.announce(context.caller, request, context.certificate),
  }),

  'POST /v1/renew': async (agent) => agent.renewCertificate(),

  'GET /v1/trust': async (agent) => ({
    trusts: certificatesIn(agent.credentials.identity.ca).map(fingerprintOf),
    pendingReloads: agent.tlsReload.pending(),
  }),

  'POST /v1/rotate': (agent, { step }) => agent.enrolment.rotateAuthority(step),
} satisfies Partial<Handlers>;
