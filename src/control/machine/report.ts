/**
 * Collects what a bug report needs. It is wanted when things are broken, so a part that can't be
 * read is replaced by its error, and the hosts of this machine are read without their agents.
 */
import { readApplied } from '../../common/client/admin.ts';
import { CONNECT_MS, type Cluster } from '../../common/client/cluster.ts';
import { lastKnownDocument, ownAgents } from '../../common/client/joined.ts';
import type { Control } from '../../common/control.ts';
import { redactDocument, redactManifest, withoutTexts } from '../../common/report/redact.ts';
import type { AgentConfig } from '../../contract/home.ts';
import { RELEASE } from '../../contract/release.ts';
import { readHostReport } from '../../members/host-report.ts';
import type { ClusterDocument } from '../../model/api.ts';
import { isObject } from '../../model/schema.ts';
import { hasCode, PgorbitError, toReport } from '../../system/errors.ts';
import { EventReader } from '../observe/events.ts';
import { withClusterToRead } from '../observe/host-view.ts';
import { readStatus } from '../observe/status.ts';
import type { Finding } from './finding.ts';

const EVENTS = 2_000;
const ANSWER_MS = 20_000;

export interface Report {
  content: unknown;
  /** The parts that could not be read, each with the reason. */
  missing: string[];
}

export async function collectReport(control: Control, checks: Finding[]): Promise<Report> {
  const missing: string[] = [];
  const part = <T>(name: string, reading: Promise<T>): Promise<T | null> =>
    reading.catch((error: unknown) => {
      control.signal.throwIfAborted();
      missing.push(`${name}: ${toReport(error).message}`);
      return null;
    });
  control.progress.step('collect the report');
  const read = withClusterToRead(control, (cluster) => clusterParts(control, cluster, part));
  // Whoever can't create a first cluster needs a report, too.
  const { secrets = [], ...cluster } =
    (await part('the cluster', read.catch(unlessNoCluster(control)))) ?? {};
  control.progress.done();
  const head = { release: RELEASE, time: new Date().toISOString(), missing, checks };
  return {
    content: withoutTexts({ ...(redactDocument(head) as object), ...cluster }, secrets),
    missing,
  };
}

const unlessNoCluster =
  ({ wantedCluster }: Control) =>
  (error: unknown): null => {
    if (wantedCluster === undefined && hasCode(error, 'no-such-cluster')) return null;
    throw error;
  };

async function clusterParts(
  control: Control,
  cluster: Cluster,
  part: <T>(name: string, reading: Promise<T>) => Promise<T | null>,
): Promise<Record<string, unknown> & { secrets: string[] }> {
  const { home, signal } = control;
  const status = await part(
    'the status',
    readStatus({ ...control, timeoutMs: ANSWER_MS }, cluster),
  );
  const own = await ownAgents(home, cluster.name);
  const isLed = status?.agents.some(({ state }) => state === 'leader') === true;
  const names = new Set([...cluster.hosts, ...(status?.agents.map(({ host }) => host) ?? [])]);
  const options = { signal, connectMs: CONNECT_MS, timeoutMs: ANSWER_MS };
  const readHost = async (host: string): Promise<unknown> =>
    own.some((agent) => agent.host === host)
      ? readHostReport(home, cluster.name, host)
      : (await cluster.callHost(host, 'GET /v1/host/report', {}, options)).report;
  const [spec, secrets, events, hosts] = await Promise.all([
    part('the manifest in force', isLed ? cluster.document() : lastDocument(control, own)).then(
      async (found) =>
        (found ?? (await part('the manifest', readApplied(home, cluster.name))))?.spec ?? null,
    ),
    isLed ? cluster.secrets().catch(() => null) : null,
    part('the events', new EventReader(cluster).next()),
    Promise.all([...names].map(async (host) => [host, await part(`host ${host}`, readHost(host))])),
  ]);
  return {
    status: redactDocument(status),
    manifest: redactManifest(spec),
    events: redactDocument(events?.slice(-EVENTS) ?? null),
    hosts: Object.fromEntries(hosts),
    secrets: [
      ...valuesOf(secrets, /^(passwords?|former|fromFile)$/),
      ...valuesOf(spec, /^(sql|url)$/),
    ],
  };
}

async function lastDocument(control: Control, own: AgentConfig[]): Promise<ClusterDocument> {
  const document = await lastKnownDocument(control, own);
  if (document !== null) return document;
  throw new PgorbitError(
    'agent-unreachable',
    'no agent knows it; the one that was last applied on this machine may be older',
  );
}

/** The texts below all keys that match. */
function valuesOf(value: unknown, wanted: RegExp, isBelow = false): string[] {
  if (typeof value === 'string') return isBelow ? [value] : [];
  if (Array.isArray(value)) return value.flatMap((one) => valuesOf(one, wanted, isBelow));
  return Object.entries(isObject(value) ? value : {}).flatMap(([key, one]) =>
    valuesOf(one, wanted, isBelow || wanted.test(key)),
  );
}
