import { drill } from '../../control/sites/drill.ts';
import { PgorbitError } from '../../system/errors.ts';
import { checkOptions, checksOf, renderChecks, type CheckOptions } from '../checks.ts';
import type { Define } from '../command.ts';

export const define: Define = (command) => {
  checkOptions(command.argument('<standby>', 'the standby, or group/member'));
  command.example(
    "pgorbit drill s1\npgorbit drill s1 --sql checks.sql -c 'select count(*) > 0 from orders' -d shop",
  );
  command.run<CheckOptions>(async (context, [wanted = ''], options) => {
    const checks = await checksOf(context, options);
    const { member, result } = await drill(context, wanted, checks, options.db ?? 'postgres');
    const { point, seconds } = result;
    context.out.text(
      [
        `Recovery point: ${point.lsn}, timeline ${point.timeline} now; the last transaction ${point.time === null ? 'is of an unknown time' : `ended at ${point.time}`}.\n`,
        `Recovery time: ${seconds.answered.toFixed(1)} s until it accepted writes, ${seconds.data.toFixed(1)} s of that for its data (${result.how}).\n`,
        renderChecks(context, result.checks),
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
