/** Creates a cluster that follows a foreign server, or continues to, or gives it a new address. */
import { ADOPTED_SUPERUSER, isPasswordOf, drawSecrets } from '../../engine/accounts.ts';
import { inSession } from '../../engine/sql.ts';
import type { Adoption, Origin } from '../../model/adoption.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { same } from '../../system/same.ts';
import { shellWord } from '../../system/shell-word.ts';
import { applyManifest } from '../change/change.ts';
import { type Manifest, parseManifest } from '../change/manifest.ts';
import { withNamedCluster } from '../../common/client/cluster.ts';
import { actorOf, type Control } from '../../common/control.ts';
import { listClusters, readApplied, readCluster, readManifest } from '../../common/client/admin.ts';
import { readNote, writeNote } from './note.ts';
import { dropStatement, removeSlot } from './slot.ts';
import { sessionOn } from './survey/connect.ts';
import type { Obstacle, SourceFacts } from './survey/facts.ts';
import { requireFitBuilds } from './survey/hosts.ts';
import { requireReady, type Survey, type SurveyRequest, surveySource } from './survey/survey.ts';
import { COPY_TIMEOUT_MS } from '../observe/follow.ts';

const originOf = (facts: SourceFacts, slot: string): Origin => {
  const { where, systemIdentifier, dataDirectory, patroni, configFile } = facts;
  const folder = /^(.*\/\d+\/[^/]+)\/postgresql\.conf$/.exec(configFile)?.[1] ?? dataDirectory;
  const startFile = folder === dataDirectory ? null : `${folder}/start.conf`;
  return { where, systemIdentifier, slot, dataDirectory, patroni, startFile };
};

/** Like surveySource(), with the obstacles that depend on what this machine has begun already. */
export async function surveyAdoption(control: Control, request: SurveyRequest): Promise<Survey> {
  const name = request.name ?? (request.manifest ? undefined : await onlyBegun(control.home));
  const { report, ready } = await surveySource(control, { ...request, name });
  const { cluster, slot, facts } = report;
  const found = [
    facts && (await earlierObstacle(control.home, cluster, originOf(facts, slot), facts)),
    ready && (await passwordObstacle(ready.server)),
  ].filter((one) => one !== null);
  report.obstacles.push(...found);
  return { report, ready: found.length === 0 ? ready : null };
}

async function onlyBegun(home: string): Promise<string | undefined> {
  const begun: string[] = [];
  for (const name of await listClusters(home))
    if ((await readNote(home, name))?.state === 'begun') begun.push(name);
  return begun.length === 1 ? begun[0] : undefined;
}

async function earlierObstacle(
  home: string,
  cluster: string,
  origin: Origin,
  { slots }: SourceFacts,
): Promise<Obstacle | null> {
  const note = await readNote(home, cluster);
  if (note?.state === 'begun' && note.origin.systemIdentifier === origin.systemIdentifier)
    return null;
  if ((await readCluster(home, cluster)) !== null)
    return {
      kind: 'cluster',
      code: 'unsafe',
      message: `there is a cluster ${cluster} already${note?.state === 'begun' ? `, which is adopting another database system at ${note.origin.where}` : ''}`,
      hint:
        note?.state === 'abandoned'
          ? `\`pgorbit adopt --abandon --cluster ${shellWord(cluster)}\` removes what is left of it`
          : 'give the new cluster another name with --cluster',
    };
  if (!slots.some(({ name }) => name === origin.slot)) return null;
  return {
    kind: 'slot',
    code: 'not-ours',
    message: `${origin.where} has a slot ${origin.slot} already, which belongs to no cluster on this machine`,
    hint: `give the new cluster another name with --cluster; or, if an abandoned move has left the slot, run there: ${dropStatement(origin)}`,
  };
}

/** The source may let the account in without a password, but its copies do not. */
async function passwordObstacle(server: Adoption['server']): Promise<Obstacle | null> {
  const [row] = await inSession(sessionOn(server), (sql) =>
    sql.query<{ stored: string }>(
      "select coalesce(rolpassword, '') as stored from pg_authid where rolname = session_user and coalesce(rolvaliduntil > now(), true)",
    ),
  );
  if (isPasswordOf(server, row?.stored ?? '')) return null;
  return {
    kind: 'password',
    code: 'permission',
    message: `the agents log in to the copy as ${server.user} by SCRAM, but ${server.password === '' ? 'no password was given' : 'the source has no valid SCRAM form of the given password'}`,
    hint: "set that role's password with psql's \\password, while password_encryption is scram-sha-256, and give it in PGPASSWORD",
  };
}

/**
 * Returns when all members follow. Throws the survey's obstacles.
 * @param isGiven whether the user has named a manifest, which then replaces one in force
 */
export async function adopt(
  control: Control,
  survey: Survey,
  isGiven: boolean,
): Promise<StatusDocument> {
  const { server, facts, manifest: generated, configuration } = requireReady(survey);
  const { cluster, slot } = survey.report;
  const origin = originOf(facts, slot);
  const own = drawSecrets(ADOPTED_SUPERUSER);
  const account = { user: server.user, password: server.password };
  const secrets: SecretsDocument = {
    superuser: account,
    agent: account,
    replication: account,
    monitor: own.monitor,
    adoption: {
      phase: 'following',
      origin,
      server,
      own,
      end: null,
      configuration,
      begun: { by: actorOf(control), since: new Date().toISOString() },
    },
  };
  const isResumed = (await readNote(control.home, cluster)) !== null;
  const note = (): Promise<void> => writeNote(control.home, cluster, { origin, state: 'begun' });
  const options = {
    command: 'adopt',
    timeoutMs: COPY_TIMEOUT_MS,
    seed: { secrets, ...(!isResumed && { begin: note }) },
  };
  const manifest =
    (isResumed && !isGiven && (await keptManifest(control.home, cluster))) || generated;
  if (isResumed) {
    await applyManifest(control, manifest, { ...options, waits: false });
    await redirect(control, cluster, { origin, server }, note);
  }
  const { status } = await applyManifest(control, manifest, { ...options, awaitHosts: true });
  if (survey.report.warnings.some(({ kind }) => kind === 'other-hosts'))
    await withNamedCluster(control, cluster, (joined) => requireFitBuilds(joined, server));
  return status!;
}

/** This machine's copy of the manifest with which the adoption was begun. */
async function keptManifest(home: string, cluster: string): Promise<Manifest | null> {
  const [text, applied] = await Promise.all([
    readManifest(home, cluster),
    readApplied(home, cluster),
  ]);
  if (text === null || applied === null) return null;
  const { source, baseDir } = applied;
  return parseManifest({
    text,
    shown: `the manifest of cluster ${cluster}`,
    copy: true,
    source,
    baseDir,
  });
}

/** Gives the agents the source's present address and account, as after a switchover there. */
async function redirect(
  control: Control,
  name: string,
  source: Pick<Adoption, 'origin' | 'server'>,
  note: () => Promise<void>,
): Promise<void> {
  await withNamedCluster(control, name, async (cluster) => {
    const before = (await cluster.secrets()).adoption;
    await cluster.call('POST /v1/adoption', { phase: 'following', source });
    await note();
    if (before === undefined || (await isSameServer(before, source))) return;
    control.progress.step(`remove the slot from ${before.origin.where}`);
    const remains = await removeSlot(before, control.signal);
    if (remains !== null) control.progress.warn(remains);
  });
}

/** One server may have several addresses. */
async function isSameServer(...sources: Pick<Adoption, 'origin' | 'server'>[]): Promise<boolean> {
  if (sources[0]!.origin.where === sources[1]!.origin.where) return true;
  const [one, other] = await Promise.all(
    sources.map(({ server }) =>
      inSession(sessionOn(server), (sql) =>
        sql.query('select pg_postmaster_start_time()::text').catch(() => null),
      ),
    ),
  );
  return one !== null && same(one, other);
}
