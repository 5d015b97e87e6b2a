/**
 * Checks that a change puts no data on a build of PostgreSQL that lacks something for them, or that
 * sorts them in another order.
 */
import { newMembers } from '../../decide/cluster/ports.ts';
import {
  joinVerdicts,
  judgeBuild,
  judgeProcessor,
  requireFit,
  type JudgeOptions,
} from '../../engine/builds/judge.ts';
import { describeMended, mendedIndexes, passesMending } from '../../engine/builds/mended.ts';
import { librariesIn, questionOf, readNeeds } from '../../engine/builds/needs.ts';
import { inEachDatabase } from '../../engine/each-database.ts';
import { remoteTlsOf } from '../../engine/server-tls.ts';
import { SqlSession } from '../../engine/sql.ts';
import { describeStale, findStaleValues, STALE_VALUES } from '../../engine/upgrade/compat.ts';
import type { MemberStatus, StatusDocument } from '../../model/api.ts';
import type { BuildFinding, BuildQuestion, BuildVerdict, Need, Needs } from '../../model/build.ts';
import type { ClusterSpec, EngineSpec, GroupSpec } from '../../model/spec.ts';
import { engineOf } from '../../model/upgrade.ts';
import { hasCode, PgorbitError, toReport } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { ownBuild, type OwnBuild } from '../checks/builds.ts';
import { ADMIN } from '../../common/identity/ca.ts';
import { isSilence } from '../../common/rpc/silence.ts';
import { currentStatus, type StatusNeeds } from '../status/current-status.ts';
import type { Needs as AgentNeeds } from '../needs.ts';
import { PRELOADED, releasedSettings } from '../../engine/extensions.ts';

export type BuildNeeds = StatusNeeds & AgentNeeds<'home' | 'clientOf' | 'credentials'>;

const CALL = { onBehalfOf: ADMIN, connectMs: 3_000, timeoutMs: 60_000 };
/** `up` may just have started the agents, so a change of build waits this long for a server. */
const START_MS = 10_000;
const POLL_MS = 200;
const NOTHING: BuildQuestion = { locales: [], files: [] };

/** Hosts that are to run the data of a group with a build that has not run them there. */
export interface Move {
  group: string;
  purpose: 'replace' | 'join';
  hosts: string[];
}

/** A new datanode gets the databases and extensions of its gtm. Pure. */
export function movesOf(before: ClusterSpec, after: ClusterSpec): Move[] {
  const added = newMembers(before, after);
  const isNew = (group: GroupSpec, name: string): boolean =>
    added.some((one) => one.group === group.name && one.member === name);
  return Object.values(after.groups).flatMap((group): Move[] => {
    const members = Object.values(group.members).filter(({ role }) => role !== 'logger');
    const gtm = Object.values(after.groups).find((one) =>
      one.sharding?.datanodes.includes(group.name),
    );
    const source = [group, gtm].find(
      (one) => one !== undefined && Object.hasOwn(before.groups, one.name),
    );
    const replaces = before.engine.bin !== after.engine.bin;
    const moved = members.filter(({ name }) => replaces || isNew(group, name));
    if (source === undefined || moved.length === 0) return [];
    const hosts = [...new Set(moved.map(({ host }) => host))];
    return [{ group: source.name, purpose: replaces ? 'replace' : 'join', hosts }];
  });
}

/** The needs once the settings and rules of `after` have replaced those of `before`. Pure. */
export function needsAfter(needs: Needs, before: GroupSpec, after: GroupSpec): Needs {
  const valueIn = ({ settings, hba }: GroupSpec, name: string): string | undefined =>
    name === 'hba' ? hba?.join('\n') : settings[name];
  const stays = ({ setting }: Need): boolean =>
    setting === undefined || valueIn(before, setting) === valueIn(after, setting);
  const setting = 'shared_preload_libraries';
  const preloaded = librariesIn(after.settings[setting] ?? '');
  const features = needs.features.filter(stays);
  // The values that were compressed with lz4 stay as they are.
  features.push(
    ...needs.features.filter((one) => !stays(one) && one.setting === 'default_toast_compression'),
  );
  return {
    ...needs,
    libraries: [
      ...needs.libraries.filter(stays),
      ...preloaded.map((name) => ({ name, by: `the setting ${setting}`, setting })),
    ],
    features,
  };
}

interface Check {
  agent: BuildNeeds;
  before: ClusterSpec;
  after: ClusterSpec;
  status: StatusDocument;
  willReindex: boolean;
}

/**
 * Returns the warnings, and throws `build-unfit`. Hosts that do not answer are left out, and a group
 * without a running server gets only a warning, because the change may be its repair.
 */
export async function checkBuilds(check: Check): Promise<string[]> {
  const verdicts = await Promise.all(
    movesOf(check.before, check.after).map((move) => judgeMove(check, move)),
  );
  const all = (kind: keyof BuildVerdict): BuildFinding[] => [
    ...new Map(verdicts.flatMap((one) => one[kind]).map((one) => [one.message, one])).values(),
  ];
  return [
    ...requireFit({ obstacles: all('obstacles'), warnings: all('warnings') }).map(sentence),
    ...(
      await Promise.all(Object.keys(check.after.groups).map((one) => unloaded(check, one)))
    ).flat(),
  ];
}

/** Warns of libraries that are no longer preloaded, although a database has their extension. */
async function unloaded(check: Check, group: string): Promise<string[]> {
  const [before, after] = [check.before, check.after].map(({ groups }) =>
    Object.hasOwn(groups, group)
      ? librariesIn(releasedSettings(groups[group]!)[PRELOADED] ?? '')
      : [],
  );
  const removed = before!.filter((name) => !after!.includes(name));
  if (removed.length === 0) return [];
  const server = await awaitServer(check.agent, check.status, group, 0);
  const needs = server === null ? 'none of its servers runs' : await readFrom(check, group, server);
  if (typeof needs === 'string')
    return [
      `it was not checked whether group ${group} still needs ${removed.join(', ')}: ${needs}`,
    ];
  return removed.flatMap((library) => {
    // A library with nothing but a worker is named after its extension, as pg_partman_bgw is.
    const extension = needs.extensions.find(({ name }) => `${library}_`.startsWith(`${name}_`));
    const user = extension
      ? `the extension ${extension.name} in database ${extension.database}`
      : needs.libraries.find(({ name, setting }) => name === library && !setting)?.by;
    return user === undefined
      ? []
      : `group ${group} no longer preloads ${library}, but has ${user}, which may stop working or make other statements fail; drop it first, or put the library back`;
  });
}

/** The obstacles on hosts that could not be asked before they got their members. */
export async function checkJoinedHosts(
  agent: BuildNeeds,
  hosts: readonly string[],
  status: StatusDocument,
): Promise<string[]> {
  const { spec } = agent.view.cluster!.document;
  const check = { agent, before: spec, after: spec, status, willReindex: false };
  const found: string[] = [];
  for (const { name, members } of Object.values(spec.groups)) {
    const here = Object.values(members).filter(
      ({ role, host }) => role !== 'logger' && hosts.includes(host),
    );
    const move: Move = {
      group: name,
      purpose: 'join',
      hosts: [...new Set(here.map(({ host }) => host))],
    };
    try {
      for (const { message } of (await judgeMove(check, move)).obstacles)
        found.push(
          `${message}. Do not read from the members of group ${name} there, and do not promote them: \`pgorbit stop\` them until the host has a build like the primary's`,
        );
    } catch (error) {
      found.push(`the builds for group ${name} were not checked: ${toReport(error).message}`);
    }
  }
  return found;
}

const sentence = ({ message, hint }: BuildFinding): string => `${message}; ${hint}`;

async function judgeMove(check: Check, { group, purpose, hosts }: Move): Promise<BuildVerdict> {
  const { agent, before, after, status, willReindex } = check;
  const record = agent.view.groups.get(group)?.record;
  const former = engineOf(before, record);
  const wanted = purpose === 'join' ? former : after.engine;
  const model = record?.members[record.primary ?? '']?.host;
  // A new member is compared with the primary, and a changed build with the host's former one.
  const pairs = await Promise.all(
    hosts
      .filter((host) => purpose === 'replace' || host !== model)
      .map(async (host) => {
        const [old, next] = await Promise.all([
          ask(check, purpose === 'join' ? model : host, former).catch(() => null),
          ask(check, host, wanted),
        ]);
        return next === null || next.identity === old?.identity ? [] : [{ host, old }];
      }),
  );
  const others = pairs.flat();
  if (others.length === 0) return { obstacles: [], warnings: [] };
  const works = others.some(({ old }) => old !== null);
  const stopped = agent.view.cluster?.document.stopped === true;
  const waits = purpose === 'replace' && works && !stopped;
  const server = await awaitServer(agent, status, group, waits ? START_MS : 0);
  const read = server === null ? 'none of its servers runs' : await readFrom(check, group, server);
  if (typeof read === 'string') {
    const message = `the build of PostgreSQL on ${others.map(({ host }) => host).join(', ')} was not checked against the data of group ${group}: ${read}`;
    if (!stopped || !works || willReindex)
      return {
        obstacles: [],
        warnings: [
          {
            code: 'not-read',
            message,
            hint: 'if it sorts text in another order than the former one, run REINDEX DATABASE in each database',
          },
        ],
      };
    const hint =
      'start the cluster with its former manifest, and repeat the change while it runs; --will-reindex skips this check';
    return { obstacles: [{ code: 'not-read', message, hint }], warnings: [] };
  }
  const needs = needsAfter(read, before.groups[group]!, after.groups[group]!);
  const question = questionOf(needs);
  const options: JudgeOptions = { purpose, willReindex, reindexOption: '--will-reindex' };
  let stale: Promise<BuildFinding[]> | undefined;
  let mended: Promise<BuildFinding[]> | undefined;
  const verdicts = await Promise.all(
    others.map(async ({ host, old }): Promise<[string, BuildVerdict]> => {
      const { build } = (await ask(check, host, wanted, question)) ?? lost(host);
      const verdict = judgeBuild(needs, build, options);
      if (
        old !== null &&
        build.version.localeCompare(old.build.version, 'en', { numeric: true }) > 0
      )
        verdict.obstacles.push(...(await (stale ??= staleObstacles(check, group, server!))));
      if (purpose === 'replace' && old !== null && passesMending(old.build.version, build.version))
        verdict.warnings.push(
          ...(await (mended ??= mendedWarnings(
            check,
            group,
            server!,
            old.build.version,
            build.version,
          ))),
        );
      if (purpose === 'join' && old !== null) {
        const { obstacles, warnings } = judgeProcessor(needs, build, old.build, options);
        verdict.obstacles.push(...obstacles);
        verdict.warnings.push(...warnings);
      }
      const usesIcu = needs.collations.some(({ provider }) => provider === 'icu');
      if (purpose === 'join' && !usesIcu && old !== null && old.build.icu !== build.icu)
        verdict.warnings.push({
          code: 'collation-version',
          message: `PostgreSQL has ICU ${build.icu ?? 'disabled'}, but that of the primary has ${old.build.icu ?? 'none'}`,
          hint: 'use no ICU collation until all hosts have the same build',
        });
      return [host, verdict];
    }),
  );
  return joinVerdicts(new Map(verdicts));
}

function lost(host: string): never {
  throw new PgorbitError(
    'operation-failed',
    `the agent of ${host} has stopped answering while its build was checked`,
    {
      hint: 'repeat the command',
    },
  );
}

/** Null if the host has not joined, or does not answer. */
async function ask(
  { agent, status }: Check,
  host: string | undefined,
  engine: EngineSpec,
  question = NOTHING,
): Promise<OwnBuild | null> {
  if (host === agent.config.host) return ownBuild(agent, { engine, question });
  if (!status.agents.some((one) => one.host === host && one.state !== 'unreachable')) return null;
  try {
    return await agent.clientOf(host!).call('POST /v1/build', { engine, question }, CALL);
  } catch (error) {
    if (isSilence(error) || hasCode(error, 'older-release')) return null;
    const { code, message, hint } = toReport(error);
    throw new PgorbitError(code, `on ${host}: ${message}`, { hint, cause: error });
  }
}

/** The primary, or else any member that can be queried. */
async function awaitServer(
  agent: BuildNeeds,
  first: StatusDocument,
  name: string,
  ms: number,
): Promise<MemberStatus | null> {
  const end = performance.now() + ms;
  for (let status = first; ; status = await currentStatus(agent)) {
    const { members = [], primary } = status.groups.find((one) => one.name === name) ?? {};
    const running = members.filter(
      ({ role, pid, lsn }) => role !== 'logger' && pid !== null && lsn !== null,
    );
    const server = running.find((one) => one.name === primary) ?? running[0];
    if (server !== undefined || performance.now() >= end) return server ?? null;
    await sleep(POLL_MS, AbortSignal.timeout(ms));
  }
}

/** The needs, or why they could not be read. */
const readFrom = (check: Check, group: string, server: MemberStatus): Promise<Needs | string> =>
  readNeeds(sessionsOn(check, group, server)).catch(
    (error: unknown) => `${server.name} does not answer (${toReport(error).message})`,
  );

/** A later release may refuse values that the present one reads. */
async function staleObstacles(
  check: Check,
  group: string,
  server: MemberStatus,
): Promise<BuildFinding[]> {
  const { upgraded, primary } = check.agent.view.groups.get(group)?.record ?? {};
  if (upgraded === undefined || server.name !== primary) return [];
  const found = await findStaleValues(sessionsOn(check, group, server));
  return found.length === 0 ? [] : [{ code: STALE_VALUES, ...describeStale(found) }];
}

async function mendedWarnings(
  check: Check,
  group: string,
  server: MemberStatus,
  from: string,
  to: string,
): Promise<BuildFinding[]> {
  const names = await inEachDatabase(sessionsOn(check, group, server), async (sql, database) =>
    (await sql.query<{ name: string }>(mendedIndexes(from, to))).map(
      ({ name }) => `${name} in ${database}`,
    ),
  );
  return names.length === 0 ? [] : [{ code: 'release-notes', ...describeMended(names, from, to) }];
}

function sessionsOn(
  { agent, before }: Check,
  group: string,
  { address, port }: MemberStatus,
): (database: string) => SqlSession {
  const target = {
    ...agent.view.secrets!.agent,
    host: address,
    port,
    connectTimeoutMs: 10_000,
    remoteTls: remoteTlsOf(before.groups[group], agent.credentials.identity.ca),
    major: before.engine.version ?? undefined,
  };
  return (database) => new SqlSession({ ...target, database });
}
