/**
 * Forwards calls to the leading agent. A call that only the leading agent can answer may reach any
 * agent, which forwards it and waits if an election is under way.
 */
import type { CallName, Calls } from '../../model/api.ts';
import type { RpcClient } from '../rpc/client.ts';
import { kindOf } from '../rpc/rights.ts';
import type { CallContext, Handlers } from '../rpc/server.ts';
import { errnoOf, PgorbitError, hasCode } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { StateStore } from '../../consensus/store.ts';

/** How long a call waits for a leading agent: longer than two elections in a row. */
const PATIENCE_MS = 8_000;
const POLL_MS = 50;
/** The timeouts for forwarding calls that take longer than usual, in milliseconds. */
const SLOW_CALLS: Partial<Record<CallName, number>> = {
  'POST /v1/apply': 60_000,
  'POST /v1/edit': 60_000,
  'POST /v1/volume/usage': 600_000,
  'POST /v1/volume/reclaim': 600_000,
  'POST /v1/site/promote': 60_000,
  'POST /v1/site/detach': 15_000,
};

export interface LeaderCalls {
  store: Pick<StateStore, 'leadership'>;
  /**
   * Whether this agent may forward calls. Other agents trust the caller's name in a forwarded call
   * only if the forwarding host votes. Also true while this agent does not know the voters yet.
   */
  mayForward: () => boolean;
  clientOf: (host: string) => RpcClient;
}

export type Handler<K extends CallName> = (
  request: Calls[K]['request'],
  context: CallContext,
) => Promise<Calls[K]['answer']>;

/**
 * Wraps `handler` so that it runs on the leading agent. Other agents forward the call there.
 * @throws `agent-unreachable` if there is no leading agent, or if this host does not vote and the
 * caller has to ask another agent
 */
export function byLeader<K extends CallName>(
  agent: LeaderCalls,
  name: K,
  handler: Handler<K>,
): Handler<K> {
  const timeoutMs = SLOW_CALLS[name] ?? 10_000;
  return async (request, context) => {
    const deadline = performance.now() + PATIENCE_MS;
    for (;;) {
      const { self, leader } = agent.store.leadership();
      if (self) {
        try {
          return await handler(request, context);
        } catch (error) {
          // If this agent has lost its leadership, retry a read-only call on the next leader.
          const again = name.startsWith('GET ') && !agent.store.leadership().self;
          if (!again || !hasCode(error, 'agent-unreachable')) throw error;
          continue;
        }
      }
      // Do not forward a call twice. Do not forward a host's call either, because hosts call the
      // leading agent directly.
      const final = context.via !== null || kindOf(context.caller, '') === 'host';
      if (!final && !agent.mayForward()) throw withoutVote();
      if (leader !== null && !final) {
        try {
          return await agent.clientOf(leader).call(name, request, {
            timeoutMs,
            signal: context.signal,
            onBehalfOf: context.caller,
          });
        } catch (error) {
          // The leading agent has just exited or lost its leadership: wait for the next one.
          if (!hasCode(error, 'agent-unreachable')) throw error;
          // The edit may have been committed, and a second one would add a second member.
          if (name === 'POST /v1/edit' && errnoOf(error.cause) === 'ECONNRESET')
            throw new PgorbitError(
              'operation-failed',
              'the connection to the leading agent was lost, and the edit may have been applied',
              { hint: 'check `pgorbit status` before you repeat the request', cause: error },
            );
        }
      }
      if (final || performance.now() > deadline || context.signal.aborted) throw leaderless();
      await sleep(POLL_MS, context.signal);
    }
  };
}

/** Applies byLeader() to each handler. */
export const allByLeader = (agent: LeaderCalls, handlers: Handlers): Handlers =>
  Object.fromEntries(
    Object.entries(handlers).map(([name, handler]) => [
      name,
      byLeader(agent, name as CallName, handler as Handler<CallName>),
    ]),
  );

/** The message of an agent that answers, but knows of no leading agent. */
export const NO_LEADER =
  'no agent leads at the moment: a majority of them must run and reach each other';

/** The error of an agent whose host does not vote: the caller has to ask another agent. */
export const withoutVote = (): PgorbitError =>
  new PgorbitError('agent-unreachable', 'this host does not vote, and does not forward requests', {
    hint: '`pgorbit host ls` shows which hosts vote: ask one of them',
  });

export function leaderless(): PgorbitError {
  return new PgorbitError('agent-unreachable', NO_LEADER, {
    hint: '`pgorbit up` starts the agents of this machine; `pgorbit status` shows which are there',
  });
}
