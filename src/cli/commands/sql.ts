import { text as readAll } from 'node:stream/consumers';
import { PgorbitError } from '../../system/errors.ts';
import { fetchLogins } from '../../control/observe/access.ts';
import { collect, type Define } from '../command.ts';
import { withCluster } from '../../control/cluster.ts';
import { Interrupted } from '../../control/control.ts';
import type { Context } from '../context.ts';
import { chooseClientGroup, chooseMember } from '../../decide/cluster/names.ts';
import { splitStatements } from '../statements.ts';
import { answering, coordinatorOf, type Place } from '../../control/observe/uri.ts';
import { renderRows, type ResultTable } from '../print/rows.ts';
import { renderServerError } from '../print/sql-error.ts';
import { isServerError, openSql, type SqlSession } from '../sql.ts';
import type { GroupStatus } from '../../model/api.ts';
import { refuseBoth } from '../connect.ts';

interface Options {
  command?: string[];
  member?: string;
  endpoint?: string;
  group?: string;
  db?: string;
}

export const define: Define = (command) => {
  command
    .option(
      '-c, --command <sql>',
      'the statement; may be given several times (default: statements from standard input)',
      collect,
    )
    .option('-m, --member <name>', 'the member that runs it (default: the primary)')
    .option('-e, --endpoint <name>', 'in a sharded cluster, the coordinator (default: any)')
    .option('-g, --group <name>', 'the group, where the cluster has several')
    .option('-d, --db <name>', 'the database', 'postgres');
  command.example(
    "pgorbit sql -c 'select * from pg_stat_replication'\npgorbit sql --member n2 < report.sql",
  );
  command.run<Options>(async (context, _operands, options) => {
    refuseBoth(options);
    const texts = options.command ?? splitStatements(await readInput(context));
    await withCluster(context, async (cluster) => {
      const { groups, site } = await cluster.status();
      const session = await openSql({
        member:
          options.member === undefined
            ? writerOf(
                chooseClientGroup(groups, options.group),
                options.endpoint,
                site?.role === 'standby' ? site.peer.cluster : null,
              )
            : answering(chooseMember(groups, options.member).member),
        account: (await fetchLogins(context, cluster)).superuser,
        database: options.db ?? 'postgres',
        timeoutMs: context.timeoutMs,
        signal: context.signal,
        onCopy: (data) => context.out.text(data.toString('utf8')),
        onNotice: (notice) => context.stderr.write(renderServerError(notice, '')),
      });
      try {
        context.out.document({ results: (await runAll(context, session, texts)).map(plain) });
      } finally {
        await session.end();
      }
    });
  });
};

async function runAll(
  context: Context,
  session: SqlSession,
  texts: readonly string[],
): Promise<ResultTable[]> {
  const all: ResultTable[] = [];
  for (const text of texts) {
    try {
      for (const result of await session.run(text)) {
        all.push(result);
        if (result.tag !== null)
          context.out.text(
            result.fields.length > 0 ? `${renderRows(result)}\n` : `${result.tag}\n`,
          );
      }
    } catch (error) {
      if (context.signal.aborted) throw new Interrupted();
      if (!isServerError(error))
        throw new PgorbitError(
          'postgres-failed',
          `the connection was lost: ${(error as Error).message}`,
          { hint: 'see `pgorbit status`; the statement may have taken effect', cause: error },
        );
      throw new PgorbitError('operation-failed', renderServerError(error, text).trimEnd(), {
        hint:
          error.code === '25006'
            ? 'this member is a replica: leave out --member to write on the primary'
            : 'PostgreSQL refused the statement',
      });
    }
  }
  return all;
}

/**
 * Converts a result to JSON. The columns are separate from the rows, because objects with column
 * names as keys would lose columns with equal names.
 */
function plain(result: ResultTable): object {
  return {
    command: result.tag,
    rowCount: result.rowCount,
    columns: result.fields.map((field) => field.name),
    rows: result.rows,
  };
}

/**
 * Returns a coordinator of the group, or else its primary.
 * @param otherSite the name of the primary site if this cluster is the standby site, or null
 */
function writerOf(
  group: GroupStatus,
  coordinator: string | undefined,
  otherSite: string | null,
): Place {
  const { name } = group;
  const primary =
    coordinatorOf(group, coordinator) ??
    group.members.find((member) => member.name === group.primary);
  if (primary !== undefined) return primary;
  if (otherSite !== null)
    throw new PgorbitError(
      'operation-failed',
      `this is the standby site of ${otherSite}: nothing can be written here`,
      { hint: `--cluster ${otherSite} runs it there; --member reads here` },
    );
  throw new PgorbitError('operation-failed', `group ${name} has no primary just now`, {
    hint: 'see `pgorbit status`; --member runs it on a replica',
  });
}

async function readInput(context: Context): Promise<string> {
  if (context.stdin.isTTY)
    throw new PgorbitError('usage', 'no statement was given', {
      hint: "pgorbit sql -c 'select 1', or pipe statements into it; `pgorbit psql` is the interactive way",
    });
  return readAll(context.stdin);
}
