/** What a finish checks and does while the source still runs, so that refusing costs no outage. */
import { patroniObstacle } from '../../decide/adoption/verdict.ts';
import { isUp } from '../../decide/cluster/health.ts';
import { lsnNumber } from '../../decide/group/context.ts';
import { askSource } from '../../engine/foreign/look.ts';
import { foreignTarget } from '../../engine/foreign/server.ts';
import { SqlSession, type SqlTarget } from '../../engine/sql.ts';
import { findUnlogged } from '../../engine/unlogged-contents.ts';
import type { Adoption, SourceAnswer } from '../../model/adoption.ts';
import type { MemberStatus, StatusDocument } from '../../model/api.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { firstOf } from '../../system/first-of.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { fetchLogins } from '../../common/client/access.ts';
import { waitFor } from '../observe/wait.ts';
import { hostPort } from '../../system/host-port.ts';
import { missedChanges } from './survey/changes.ts';
import { requireFitBuilds } from './survey/hosts.ts';
import { readConfiguration } from './survey/survey.ts';

export interface Allowances {
  acceptChanges: boolean;
  acceptStandbys: boolean;
  discardUnlogged: boolean;
  discardSlots: boolean;
}

const CATCH_UP_MS = 60_000;
const CHECKPOINT_MS = 3_600_000;
const NAMED_AT_MOST = 10;

const listed = (names: readonly string[]): string => firstOf(names, NAMED_AT_MOST);

const sessionTo = (target: SqlTarget): SqlSession =>
  new SqlSession({ ...target, connectTimeoutMs: 10_000 });

async function withSession<T>(
  target: SqlTarget,
  work: (sql: SqlSession) => Promise<T>,
): Promise<T> {
  const sql = sessionTo(target);
  try {
    return await work(sql);
  } catch (cause) {
    if (cause instanceof PgorbitError) throw cause;
    throw new PgorbitError(
      'operation-failed',
      `${hostPort(target.host, target.port)} could not be checked: ${toReport(cause).message}`,
      { hint: 'nothing was changed; see `pgorbit status`, and repeat the command', cause },
    );
  } finally {
    await sql.close();
  }
}

/** Throws `unsafe` if something stands in the way, and `timed-out` if a member does not catch up. */
export async function prepareSource(
  control: Control,
  cluster: Cluster,
  adoption: Adoption,
  allowed: Allowances,
): Promise<void> {
  const { server, origin } = adoption;
  const { progress } = control;
  const target = foreignTarget(server);
  const check = (): Promise<SourceAnswer> =>
    withSession(target, async (sql) => {
      const answer = (await askSource(sql, origin))?.answer;
      if (answer?.isStandby !== false)
        throw new PgorbitError('unsafe', `${origin.where} is not the primary any more`, {
          hint: 'see `pgorbit status`',
        });
      const obstacle = allowed.acceptStandbys ? null : patroniObstacle(origin, answer);
      if (obstacle !== null) throw PgorbitError.fromReport(obstacle);
      await refusePrepared(sql, origin.where);
      if (!allowed.discardSlots) refuseSlots(answer.logicalSlots, origin.where, 'stop the writers');
      if (!allowed.acceptChanges) await refuseChanges(sql, cluster, adoption);
      return answer;
    });
  const catchUp = ({ position }: SourceAnswer): Promise<unknown> =>
    waitFor(
      control,
      cluster,
      new Deadline(control, CATCH_UP_MS),
      'for the members to catch up',
      (status) =>
        status.groups[0]!.members.flatMap((member) =>
          isUp(member) && lsnNumber(member.lsn) >= lsnNumber(position.lsn)
            ? []
            : `${member.name} is ${isUp(member) ? `behind ${position.lsn}` : member.state}`,
        ),
    );
  progress.step(`check ${origin.where}`);
  const first = await check();
  progress.step('check the builds and the unlogged tables');
  await requireFitBuilds(cluster, server);
  if (!allowed.discardUnlogged) refuseUnlogged(await unloggedOn(target, true), 'have contents');
  if (first.patroni === 'active')
    progress.warn('Patroni is not paused, and restarts a stopped server: stop Patroni itself');
  progress.step('wait until every member has caught up');
  await catchUp(first);
  progress.step(`checkpoint on ${origin.where}`);
  // The second one writes what has changed during the first.
  await withSession(target, async (sql) => {
    for (let i = 0; i < 2; i += 1) await sql.query('checkpoint', [], { timeoutMs: CHECKPOINT_MS });
  });
  await catchUp(await check());
}

/** WAL carries neither settings nor rules, so the cluster has those of the day of its manifest. */
async function refuseChanges(
  sql: SqlSession,
  cluster: Cluster,
  { server, origin, configuration: before }: Adoption,
): Promise<void> {
  if (before === undefined) return;
  const [group] = Object.values((await cluster.document()).spec.groups);
  const lines = missedChanges(before, await readConfiguration(server, sql, before.major), group!);
  if (lines.length === 0) return;
  throw new PgorbitError(
    'unsafe',
    `the configuration of ${origin.where} has changed since the adoption began, and the cluster lacks this:\n  ${lines.join('\n  ')}`,
    {
      hint: 'nothing was changed; carry it over with `pgorbit adopt URI MANIFEST`, where the manifest does not have these settings or rules itself, or add --accept-changes to finish without it',
    },
  );
}

async function refusePrepared(sql: SqlSession, where: string): Promise<void> {
  const rows = await sql.query<{ gid: string }>(
    'select gid from pg_prepared_xacts order by prepared',
  );
  if (rows.length === 0) return;
  throw new PgorbitError(
    'unsafe',
    `${where} has prepared transactions: ${listed(rows.map(({ gid }) => JSON.stringify(gid)))}`,
    { hint: 'nothing was changed; finish them with COMMIT PREPARED or ROLLBACK PREPARED' },
  );
}

/** A consumer that creates its slot again would miss changes without noticing. */
function refuseSlots(names: readonly string[], where: string, first: string): void {
  if (names.length === 0) return;
  throw new PgorbitError(
    'unsafe',
    `the logical replication slots of ${where} would stay behind: ${listed(names)}`,
    {
      hint: `nothing was changed; ${first}, let the consumers catch up, and add --discard-slots. Create the slots again before the applications write`,
    },
  );
}

/**
 * The source is stopped already, so only the copy's catalogs can be asked.
 * @param source what the leading agent has last seen of it
 */
export async function checkCopy(
  control: Control,
  cluster: Cluster,
  source: { where: string; logicalSlots?: string[] },
  allowed: Allowances,
): Promise<void> {
  if (!allowed.discardSlots) {
    if (source.logicalSlots === undefined)
      control.progress.warn(
        'the leading agent has not seen the old server run, so it may have logical replication slots, which stay behind',
      );
    else refuseSlots(source.logicalSlots, source.where, 'start it without writers if need be');
  }
  const copyIn = ({ groups }: StatusDocument): MemberStatus | undefined =>
    groups[0]?.members.find(({ upstream, lsn }) => upstream?.startsWith('source/') && lsn !== null);
  const deadline = new Deadline(control, CATCH_UP_MS);
  const copy = copyIn(
    await waitFor(control, cluster, deadline, 'for the copy', (status) =>
      copyIn(status) === undefined
        ? ['the member that follows the old server does not answer']
        : [],
    ),
  )!;
  if (!allowed.acceptChanges)
    control.progress.warn(
      "the old server does not run, so its settings and rules are not compared with the cluster's",
    );
  if (allowed.discardUnlogged) return;
  const { agent } = await fetchLogins(control, cluster);
  const { database = 'postgres' } = (await cluster.secrets()).adoption?.server ?? {};
  const found = await unloggedOn(
    { host: copy.address, port: copy.port, ...agent, database },
    false,
  );
  refuseUnlogged(found, 'may have had contents, which a stopped server does not tell');
}

function refuseUnlogged(names: readonly string[], have: string): void {
  if (names.length === 0) return;
  throw new PgorbitError(
    'unsafe',
    `unlogged tables and sequences arrive empty, and these ${have}: ${names.join(', ')}`,
    {
      hint: 'run ALTER TABLE or ALTER SEQUENCE … SET LOGGED on the old server, or add --discard-unlogged',
    },
  );
}

/** The unlogged tables and sequences in all databases; with `used`, only those that have contents. */
const unloggedOn = (target: SqlTarget, used: boolean): Promise<string[]> =>
  withSession(target, (sql) =>
    findUnlogged(sql, (database) => sessionTo({ ...target, database }), {
      timeoutMs: CATCH_UP_MS,
      all: !used,
    }),
  );
