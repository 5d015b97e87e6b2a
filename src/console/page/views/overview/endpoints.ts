/** Where the clients of a group connect, and where that leads. Pure. */
import { byPreference } from '../../../../decide/cluster/routers.ts';
import type { GroupStatus, MemberStatus, RouterStatus } from '../../../../model/api.ts';
import type { Live } from '../../../../model/live.ts';
import type { RouterEndpoint } from '../../../../model/spec.ts';
import { clientsAt, type Clients } from '../../../api/clients.ts';
import { count, list } from '../../format.ts';
import { readersOf, routerState, unwatchedWriterOf, writerOf } from '../../health/clients.ts';
import { hostPort } from '../../../../system/host-port.ts';
import { MOST_COLUMNS } from './layout.ts';
import { t } from './texts.ts';

export interface Endpoint {
  title: string;
  /** As it is typed; null without a router. */
  address: string | null;
  /** Where it leads, in words. */
  words: string;
  /** Present unless all its routers accept clients. */
  trouble?: 'warn' | 'bad' | 'unknown';
  /** Who gets its writes or, if they wait, will get them. */
  writer: { name: string; waits: boolean } | null;
  readers: string[];
}

export function endpointsOf(
  live: Live,
  group: GroupStatus,
  clients: Clients | null = null,
): Endpoint[] {
  const change = live.changing[group.name];
  const waits = change !== undefined && change.phase.name !== 'checkpoint';
  const name = waits
    ? successorOf(live, group)
    : (writerOf(group) ?? unwatchedWriterOf(group))?.name;
  const writer = name === undefined ? null : { name, waits };
  const readers = readersOf(group);
  const nowhere = live.status.site?.role === 'standby' ? t().atPrimarySite : t().nowhere;
  const writeWords = !waits
    ? name
      ? t().to(name)
      : nowhere
    : name
      ? t().waitsFor(name)
      : t().writesWait;
  const write = { words: writeWords, writer, readers: [] };
  const read = {
    words: readers.length === 0 ? t().nowhere : t().to(namesOf(readers)),
    writer: null,
    readers: readers.map((one) => one.name),
  };
  const split = {
    words: waits ? t().writesWait : writer && read.readers[0] !== name ? t().toBoth : read.words,
    writer,
    readers: read.readers,
  };
  const gtm = live.status.groups.find(
    (one) => one.sharding && (one === group || one.sharding.datanodes.includes(group.name)),
  );
  const through = (
    routers: RouterStatus[],
    way: Endpoint,
    kind: RouterEndpoint = 'rw',
  ): Endpoint => {
    const states = routers.map((one) => routerState(live, gtm ?? group, one));
    const running = routers.filter((_, i) => states[i] !== 'down');
    const sum = clientsAt(clients, group.name, running, kind);
    const words = sum === null ? way.words : t().clients(count(sum), sum === 1, way.words);
    const endpoint = { ...way, words };
    if (states.every((state) => state === 'up')) return endpoint;
    const worst = states.includes('down') ? 'down' : 'unknown';
    const hosts = [
      ...new Set(routers.filter((_, i) => states[i] === worst).map(({ host }) => host)),
    ];
    const where = hosts.length > 3 ? t().hosts(hosts.length) : list(hosts);
    const why = (worst === 'down' ? t().routersOff : t().routersUnknown)(words, where);
    if (states.includes('up')) return { ...endpoint, words: why, trouble: 'warn' };
    if (states.includes('unknown')) return { ...endpoint, words: why, trouble: 'unknown' };
    return { ...endpoint, trouble: 'bad', words: t().shut, writer: null, readers: [] };
  };

  if (gtm !== undefined) {
    const { routers } = gtm;
    if (routers.length > MOST_COLUMNS)
      return [through(routers, { title: t().coordinators, address: '', ...write })];
    return routers.map((one) =>
      through([one], {
        title: one.name ?? one.host,
        address: hostPort(one.address, one.ports.rw),
        ...write,
      }),
    );
  }
  const { routers, pgbouncers } = group;
  const all = [
    ['rw', t().write, write],
    ['ro', t().read, read],
    ['split', t().split, split],
  ] as const;
  const own = all.flatMap(([kind, title, way]): Endpoint | [] => {
    if (routers.length === 0) return kind === 'split' ? [] : { title, address: null, ...way };
    const address = addressOf(routers, kind);
    return address === null ? [] : through(routers, { title, address, ...way }, kind);
  });
  if (pgbouncers === undefined) return own;
  const address = addressOf(pgbouncers, 'rw');
  return [through(pgbouncers, { title: 'PgBouncer', address, ...write }), ...own];
}

/** That of the router which the status names in its `endpoints`. */
function addressOf(routers: readonly RouterStatus[], kind: RouterEndpoint): string | null {
  const { address, ports } = byPreference(routers)[0]!;
  return ports[kind] === null ? null : hostPort(address, ports[kind]);
}

/** The member that is taking over, once that has been decided. */
export function successorOf(live: Live, group: GroupStatus): string | undefined {
  const change = live.changing[group.name];
  return change === undefined || ['detect', 'elect'].includes(change.phase.name)
    ? undefined
    : change.to;
}

const namesOf = (members: readonly MemberStatus[]): string =>
  members.length > 3 ? t().replicas(members.length) : list(members.map(({ name }) => name));
