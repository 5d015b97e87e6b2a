/** Collects what this host knows, when Prometheus scrapes it. It asks no other host. */
import { expiryOf } from '../../common/identity/validity.ts';
import { RELEASE } from '../../contract/release.ts';
import { volumeOf, volumesOn } from '../../decide/group/on-volume.ts';
import type { MemberReport } from '../../model/report.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import type { AgentFacts, GroupFacts, MetricFacts } from '../../monitoring/metrics/facts.ts';
import { residentBytes } from '../../system/resident-memory.ts';
import { reportsOf, type Services } from '../host/services.ts';
import { certificatesIn } from '../../common/identity/ca.ts';
import { preparedOn, Spaces, tablesOf } from './sources.ts';
import type { Needs } from '../needs.ts';

type Sources = Needs<
  | 'config'
  | 'view'
  | 'members'
  | 'monitor'
  | 'isDecider'
  | 'lastStatus'
  | 'voters'
  | 'credentials'
  | 'serverCertificate'
> & { services: Services };

const spaces = new Spaces();

export async function factsOf(agent: Sources): Promise<MetricFacts> {
  const { config, view, services } = agent;
  const volumes = volumesHere(agent);
  const folders = foldersHere(agent);
  // Ask first, so that all other facts are read at one moment, and are not old when they are sent.
  const [space, tables, prepared] = await Promise.all([
    spaces.of([...volumes.map(({ path }) => path), ...folders.values()]),
    Promise.all(services.routers.runners().map(async (one) => [one, await tablesOf(one)] as const)),
    Promise.all(
      agent.members
        .reports()
        .map(async (one) => [keyOf(one), await askPrepared(agent, one)] as const),
    ).then((entries) => new Map(entries)),
  ]);
  return {
    cluster: config.cluster,
    host: config.host,
    agent: agentFacts(agent),
    // No status is sent while a document can't be read.
    status: view.obstacle() === null ? agent.lastStatus() : null,
    groups: groupsOf(agent),
    members: agent.members.reports().map((report) => ({
      report,
      holds: agent.monitor.holds(report.group, report.member),
      space: space.get(folders.get(keyOf(report)) ?? '') ?? null,
      prepared: prepared.get(keyOf(report)) ?? null,
    })),
    routers: tables.flatMap(([runner, shown]) => {
      const report = runner.report();
      return report === null ? [] : { report, tables: shown };
    }),
    archives: reportsOf(services).archives,
    volumes: volumes.map(({ name, path }) => ({ name, space: space.get(path) ?? null })),
    certificates: certificatesOf(agent),
  };
}

const keyOf = ({ group, member }: Pick<MemberReport, 'group' | 'member'>): string =>
  `${group}/${member}`;

const specOf = ({ view }: Sources): ClusterSpec | undefined => view.cluster?.document.spec;

function groupsOf(agent: Sources): GroupFacts[] {
  const { groups, changes } = agent.view;
  return Object.values(specOf(agent)?.groups ?? {}).flatMap((spec) => {
    const record = groups.get(spec.name)?.record;
    return record === undefined ? [] : { spec, record, changes: changes.get(spec.name) ?? null };
  });
}

function agentFacts(agent: Sources): AgentFacts {
  const { user, system } = process.cpuUsage();
  const heardMs = agent.monitor.heardMsAgo;
  return {
    release: RELEASE,
    leads: agent.isDecider,
    votes: agent.voters().includes(agent.config.host),
    heardAt: heardMs === Infinity ? null : Date.now() - heardMs,
    startedAt: performance.timeOrigin,
    cpuSeconds: (user + system) / 1e6,
    residentBytes: residentBytes(),
    longestStallMs: agent.monitor.longestStallMs,
  };
}

/** The volumes that this host stores, or on which its members have their folders. */
function volumesHere(agent: Sources): { name: string; path: string }[] {
  const spec = specOf(agent);
  const { config, view } = agent;
  return spec
    ? volumesOn(spec, config.host, ({ name }) => view.groups.get(name)?.record.members ?? {})
    : [];
}

/**
 * The folders, by member, that are on a disk or an image of their own. A member that does not run
 * counts too, because a full disk stops it. Its image may not be mounted, however.
 */
function foldersHere(agent: Sources): Map<string, string> {
  const cluster = specOf(agent);
  const running = new Set(agent.members.dataFolders().map(keyOf));
  const own = agent.members.places().filter((place) => {
    const spec = cluster?.groups[place.group];
    const record = agent.view.groups.get(place.group)?.record.members[place.member];
    if (spec === undefined || record === undefined) return false;
    return volumeOf(spec, record) === null || (place.isInImage && running.has(keyOf(place)));
  });
  return new Map(own.map((place) => [keyOf(place), place.dir]));
}

/** A server that is known to hang is not asked, because each attempt would leave a process. */
async function askPrepared(agent: Sources, report: MemberReport): ReturnType<typeof preparedOn> {
  const { group, member, ready, inRecovery, stall } = report;
  const allows = Number(specOf(agent)?.groups[group]?.settings['max_prepared_transactions']) > 0;
  const host = agent.members.socketDirOf(group, member);
  const port = agent.view.groups.get(group)?.record.members[member]?.port;
  const account = agent.view.secrets?.monitor;
  if (!allows || !ready || inRecovery !== false || stall !== undefined) return null;
  if (host === null || port === undefined || account === undefined) return null;
  return preparedOn({ host, port, ...account });
}

function certificatesOf({
  credentials,
  serverCertificate,
  services,
}: Sources): MetricFacts['certificates'] {
  const { cert, ca } = credentials.identity;
  const own = services.routers.runners().flatMap(({ certificate }) => certificate.accepted ?? []);
  const all = [
    ['agent', cert],
    ['server', serverCertificate.current?.cert],
    // The first authority is the one that signs.
    ['authority', certificatesIn(ca)[0]],
    ['own', own.sort((a, b) => expiryOf(a) - expiryOf(b))[0]],
  ] as const;
  return all.flatMap(([kind, pem]) => (pem === undefined ? [] : { kind, expires: expiryOf(pem) }));
}
