/** Runs the commands that the console shows, and compares what they restore with the commits. */
import type { TestCluster, CliResult } from './cluster.ts';
import { mustRun } from './program.ts';
import { runAt } from './transfers.ts';

/** Splits the command as a shell does, and runs it with `--json`. */
export async function runShown(cluster: TestCluster, command: string): Promise<CliResult> {
  const { stdout } = await mustRun('sh', ['-c', `printf '%s\\0' ${command}`]);
  const [program, ...args] = stdout.split('\0').slice(0, -1);
  if (program !== 'pgorbit') throw new Error(`${command} is not a command of pgorbit`);
  return cluster.cli(...args, '--json');
}

/** The ids in the table `notes` of the cluster that the command creates, or the code of its error. */
export async function restoredBy(cluster: TestCluster, command: string): Promise<unknown> {
  const { code, json } = await runShown(cluster, command);
  if (code !== 0) return (json as { error: { code: string } }).error.code;
  const made = json as { cluster: string };
  const uri = await cluster.uri('--cluster', made.cluster);
  const ids = (await runAt(uri, 'select id from notes order by 1')).flat();
  await cluster.must('destroy', '--cluster', made.cluster, '--yes');
  return ids;
}

/** Inserts a row, and returns the first millisecond that has it. Needs `track_commit_timestamp`. */
export async function commitNote(uri: string, id: number): Promise<number> {
  const [[ms] = []] = await runAt(
    uri,
    'create table if not exists notes (id int)',
    `insert into notes values (${id})`,
    `select ceil(1000 * extract(epoch from pg_xact_commit_timestamp(xmin))) from notes where id = ${id}`,
  );
  return Number(ms);
}
