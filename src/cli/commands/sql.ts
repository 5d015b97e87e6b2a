import { PgorbitError } from '../../system/errors.ts';
import { fetchLogins } from '../../common/client/access.ts';
import type { Define } from '../command.ts';
import { withCluster } from '../../common/client/cluster.ts';
import { Interrupted } from '../../common/control.ts';
import type { Context } from '../context.ts';
import { chooseClientGroup, chooseMember } from '../../decide/cluster/names.ts';
import { needsPsql, statementsOfScript } from '../statements.ts';
import { answering, coordinatorOf, type Place } from '../../control/observe/uri.ts';
import { renderRows, type ResultTable } from '../print/rows.ts';
import { renderServerError } from '../print/sql-error.ts';
import { isServerError, openSql, type SqlSession } from '../sql.ts';
import type { GroupStatus } from '../../model/api.ts';
import { readSql } from '../sql-input.ts';
import { citusBySocket, refuseBoth } from '../connect.ts';

interface Options {
  member?: string;
  endpoint?: string;
  group?: string;
  db?: string;
}

type Source = { sql: string } | { file: string };

export const define: Define = (command) => {
  // As in psql, statements and files run in the order in which they are given.
  const sources: Source[] = [];
  command
    .option(
      '-c, --command <sql>',
      'the SQL to run; can be repeated (default: statements from standard input)',
      (sql) => sources.push({ sql }),
    )
    .option(
      '-f, --file <file>',
      'a file with statements, or `-` for standard input; can be repeated',
      (file) => sources.push({ file }),
    )
    .option('-m, --member <name>', 'the member that runs it (default: the primary)')
    .option('-e, --endpoint <name>', 'in a sharded cluster, the coordinator (default: any)')
    .option('-g, --group <name>', 'the group, if the cluster has several')
    .option('-d, --db <name>', 'the database', 'postgres');
  command.example(
    "pgorbit sql -c 'select * from pg_stat_replication'\npgorbit sql --member n2 -f report.sql",
  );
  command.run<Options>(async (context, _operands, options) => {
    refuseBoth(options);
    const texts = await statementsOf(context, sources);
    await withCluster(context, async (cluster) => {
      const { groups, site } = await cluster.status();
      const chosen = options.member === undefined ? null : chooseMember(groups, options.member);
      const group = chosen?.group ?? chooseClientGroup(groups, options.group);
      const place =
        chosen === null
          ? writerOf(group, options.endpoint, site?.role === 'standby' ? site.peer.cluster : null)
          : answering(chosen.member);
      const member = group.members.find((one) => one === place);
      const session = await openSql({
        member:
          member === undefined ? place : await citusBySocket(context, cluster, group.name, member),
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
    context.signal.throwIfAborted();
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
function plain(
  result: ResultTable,
): Pick<ResultTable, 'rowCount' | 'rows'> & { command: string | null; columns: string[] } {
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

/** Reads all input before anything runs, so that a missing or undecodable file changes nothing. */
async function statementsOf(context: Context, sources: readonly Source[]): Promise<string[]> {
  if (sources.length === 0 && context.stdin.isTTY)
    throw new PgorbitError('usage', 'no statement was given', {
      hint: "pgorbit sql -c 'select 1', or -f FILE; `pgorbit psql` is the interactive way",
    });
  const statements: string[][] = [];
  for (const source of sources.length === 0 ? [{ file: '-' }] : sources)
    statements.push(
      'sql' in source
        ? [source.sql]
        : await statementsOfScript(await readSql(context, source.file)),
    );
  for (const statement of statements.flat()) {
    const found = needsPsql(statement);
    if (found !== null)
      throw new PgorbitError('usage', `only psql can run \`${found}\`; nothing was run`, {
        hint: 'use `pgorbit psql -- -f FILE`',
      });
  }
  return statements.flat();
}
