import { drill } from '../../control/sites/drill.ts';
import type { DrillCheck } from '../../model/report.ts';
import { PgorbitError } from '../../system/errors.ts';
import { collect, type Define } from '../command.ts';
import type { Context } from '../context.ts';
import { readSql } from '../sql-input.ts';

interface Options {
  sql?: string[];
  command?: string[];
  database: string;
}

export const define: Define = (command) => {
  command
    .argument('<standby>', 'the standby, or group/member')
    .option(
      '--sql <file>',
      'a file of SQL that the copy has to run without an error; may be repeated',
      collect,
    )
    .option(
      '-c, --command <sql>',
      'SQL that the copy has to run; where it returns one boolean, that has to be true; may be repeated',
      collect,
    )
    .option('-d, --database <name>', 'where the checks run', 'postgres');
  command.example(
    "pgorbit drill s1\npgorbit drill s1 --sql checks.sql -c 'select count(*) > 0 from orders' -d shop",
  );
  command.run<Options>(async (context, [wanted = ''], options) => {
    const checks = await checksOf(context, options);
    const { member, result } = await drill(context, wanted, checks, options.database);
    const { point, seconds } = result;
    context.out.text(
      [
        `Recovery point: ${point.lsn}, timeline ${point.timeline} now; the last transaction ${point.time === null ? 'is of an unknown time' : `ended at ${point.time}`}.\n`,
        `Recovery time: ${seconds.answered.toFixed(1)} s until it accepted writes, ${seconds.data.toFixed(1)} s of that for its data (${result.how}).\n`,
        ...result.checks.map(
          (check) =>
            `${check.ok ? context.style.green('✓') : context.style.red('✗')} ${check.name}: ${check.message}\n`,
        ),
        'The copy is thrown away.\n',
      ].join(''),
    );
    const failed = result.checks.filter((check) => !check.ok);
    context.out.document({ drill: member, passed: failed.length === 0, ...result });
    if (failed.length > 0)
      throw new PgorbitError(
        'operation-failed',
        `${failed.length === 1 ? 'a check' : `${failed.length} checks`} failed: ${failed.map((check) => check.name).join(', ')}`,
        { hint: 'their results are shown above' },
      );
  });
};

async function checksOf(context: Context, options: Options): Promise<DrillCheck[]> {
  const files = await Promise.all(
    (options.sql ?? []).map(async (file) => ({ name: file, sql: await readSql(context, file) })),
  );
  return [...files, ...(options.command ?? []).map((sql) => ({ name: sql, sql }))];
}
