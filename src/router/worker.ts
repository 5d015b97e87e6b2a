/** The program of a router's worker, which serves the clients that the supervisor hands to it. */
import { memberRequest, requestOperation } from '../topology/member-operation.ts';
import { openProbe, serversOf, UNUSED_MS } from './router.ts';
import { Servers } from './servers/servers.ts';
import { operationOf } from './session/cluster-statement.ts';
import { RouterSessions } from './session/sessions.ts';
import { runWorker } from './worker-process.ts';

await runWorker(({ config, feed, connections }, supervisor, life) => {
  const { group, waitMs, maxLagMs, consistency, isSplitGlobal } = config;
  const probe = openProbe(config);
  const servers = new Servers({ connections, waitMs, maxLagMs, unusedMs: UNUSED_MS, probe });
  return {
    servers,
    all: [servers],
    sessionsOf: (endpoint) =>
      new RouterSessions({
        servers,
        endpoint,
        consistency,
        isSplitGlobal,
        cancelOwn: (own) => supervisor.call('cancelOwn', own),
        carryOut: (statement, user, keys) =>
          requestOperation(
            feed,
            memberRequest(group, { user, keys }, operationOf(statement)),
            life.signal,
          ),
      }),
    follow: (groups) => {
      const own = groups.find(({ name }) => name === group);
      if (own !== undefined) servers.use(serversOf(own));
    },
    close: () => servers.close(),
  };
});
