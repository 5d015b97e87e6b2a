/** The routes that tell an application how to connect. */
import * as z from 'zod';
import { behindEndpoint, NAMED_ENDPOINTS } from '../../../contract/proxies.ts';
import { libpqTls, serverAuthorities } from '../../../common/client/access.ts';
import { databasesOf, endpointConnection } from '../../../control/observe/uri.ts';
import { chooseClientGroup } from '../../../decide/cluster/names.ts';
import { serverTls } from '../../../engine/server-tls.ts';
import { CA_FILE, type RolePassword, type Ways } from '../../api/connect.ts';
import { name } from '../../api/requests.ts';
import { passwordForOperator } from '../role-password.ts';
import { route } from '../route.ts';

export const ways = route({
  method: 'GET',
  path: '/api/connect',
  role: 'viewer',
  request: z.object({ group: name.exactOptional() }),
  async handle({ cluster }, { group: wanted }): Promise<Ways> {
    const [{ groups }, { spec }] = await Promise.all([cluster.status(), cluster.document()]);
    const group =
      groups.find(({ sharding }) => sharding?.datanodes.some((one) => one === wanted)) ??
      chooseClientGroup(groups, wanted);
    const groupSpec = spec.groups[group.name];
    const { roles = [], databases = [], settings = {} } = groupSpec ?? {};
    const tls = serverTls(settings);
    const endpoints = NAMED_ENDPOINTS.flatMap((named) => {
      const { endpoint, routers = [], settings: proxy } = behindEndpoint(named, group, groupSpec);
      if (endpoint === undefined) return [];
      // Without proxies, clients connect to the members for `rw` and `ro`.
      const isDirect = routers.length === 0 && (named === 'rw' || named === 'ro');
      if (!isDirect && routers.every(({ ports }) => ports[endpoint] === null)) return [];
      const hasOwnCertificate = proxy?.certificate !== undefined;
      const { hosts, parameters } = endpointConnection(
        endpoint,
        { ...group, routers },
        {
          account: {
            user: '',
            password: null,
            libpqTls: groupSpec ? libpqTls(groupSpec, proxy, CA_FILE) : {},
          },
          database: '',
          // A router has a certificate on every address, whichever its servers have.
          ca: routers.length > 0 && tls !== 'off' && !hasOwnCertificate ? CA_FILE : undefined,
        },
      );
      return { name: named, hosts, parameters };
    });
    return {
      group: group.name,
      ca: serverAuthorities(cluster, spec),
      roles: roles.map((role) => ({
        name: role.name,
        databases: databasesOf(role.name, databases),
      })),
      endpoints,
    };
  },
});

export const password = route({
  method: 'POST',
  path: '/api/connect/password',
  role: 'operator',
  request: z.strictObject({ group: name.exactOptional(), user: z.string().min(1).max(63) }),
  describe: ({ user }) => `the password of role ${JSON.stringify(user)}`,
  handle: async ({ cluster, control }, { group, user }): Promise<RolePassword> => ({
    password: await passwordForOperator(control, cluster, group, user),
  }),
});
