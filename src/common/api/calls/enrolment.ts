/** The calls about joining the cluster and about certificates. */
import * as z from 'zod';
import { call, certificateRequest, certified, name, nothing, port, stored } from '../define.ts';
import { rotationStep } from '../../../model/requests.ts';
import { NOTICE } from '../../../contract/home.ts';
import { EVERYBODY, HOSTS } from '../../rpc/rights.ts';
import { LOGIN_NAME } from '../../../model/asker.ts';

const agentAddress = z.object({ host: name, address: z.string(), port });
const withToken = z.object({ name, secret: name, request: certificateRequest });
const admission = certified.extend({
  clusterId: name,
  founders: z.array(name),
  agents: z.array(agentAddress),
});

export const hosts = call({
  name: 'GET /v1/hosts',
  summary: 'The agents that have joined, and the hosts for which a join token exists',
  leader: true,
  request: nothing,
  answer: z.object({
    agents: z.array(
      agentAddress.extend({ control: z.boolean().describe("it has the authority's key") }),
    ),
    tokens: z.array(z.object({ host: name, expires: z.string(), used: z.boolean() })),
    departed: z.array(name).exactOptional().describe('the hosts of machines that have left'),
  }),
});

export const token = call({
  name: 'POST /v1/token',
  summary: 'Creates a one-time token, for a host to join or for an administrator to log in',
  leader: true,
  request: z.object({
    kind: z.enum(['join', 'login']),
    host: name.nullable(),
    ttlMs: z.number(),
    name: z.string().regex(LOGIN_NAME).exactOptional().describe('of the login'),
  }),
  answer: z.object({ token: z.string(), expires: z.string() }),
});

export const authorities = call({
  name: 'GET /v1/ca',
  summary: "The cluster's CA certificates, in PEM format",
  callers: EVERYBODY,
  request: nothing,
  answer: z.object({ ca: z.string() }),
});

export const notice = call({
  name: 'POST /v1/notice',
  summary: 'The signed notice for the holder of a certificate whose host was removed or replaced',
  callers: EVERYBODY,
  request: z.object({ certificate: name.describe('its SHA-256, in base64url') }),
  answer: z.object({ notice: stored(NOTICE).nullable() }),
});

export const joinCluster = call({
  name: 'POST /v1/join',
  summary: 'A host joins with a token; its agent will listen on `port`',
  callers: EVERYBODY,
  leader: true,
  request: withToken.extend({ port }),
  answer: admission,
});

export const login = call({
  name: 'POST /v1/login',
  summary: "An administrator's CLI logs in with a token",
  callers: EVERYBODY,
  leader: true,
  request: withToken,
  answer: admission,
});

/** Enrolment.certify() gives a host certificates only for itself and its servers. */
export const certificate = call({
  name: 'POST /v1/certificate',
  summary: 'Issues a new certificate to the holder of a valid one',
  callers: [...HOSTS, 'administrator'],
  leader: true,
  request: z.object({ request: certificateRequest }),
  answer: certified,
});

export const announce = call({
  name: 'POST /v1/announce',
  summary: 'The calling agent announces where it listens',
  callers: HOSTS,
  leader: true,
  request: z.object({
    address: name,
    port,
    seal: z
      .string()
      .max(100)
      .exactOptional()
      .describe('the public key with which secrets are encrypted for the host'),
  }),
  answer: z.object({
    known: z.boolean().describe('false while the manifest does not name the host'),
  }),
});

export const renew = call({
  name: 'POST /v1/renew',
  summary: 'The asked agent creates a new key and has it certified',
  request: nothing,
  answer: z.object({
    validTo: z.string(),
    issuer: z.string().describe('the SHA-256 of the CA certificate that has signed'),
  }),
});

export const trust = call({
  name: 'GET /v1/trust',
  summary: 'The SHA-256 of each CA certificate that the asked agent trusts',
  request: nothing,
  answer: z.object({
    trusts: z.array(z.string()),
    /** The host's processes that have not loaded these authorities or their certificate yet. */
    pendingReloads: z.array(z.string()).optional(),
  }),
});

export const rotate = call({
  name: 'POST /v1/rotate',
  summary: 'Carries out one step of replacing the CA, unless it was done already',
  leader: true,
  request: z.object({ step: rotationStep }),
  answer: z.object({ next: rotationStep, ca: z.string() }),
});
