import { lineageOf } from '../../backup/incremental/lineage.ts';
import { verifyStored } from '../../backup/verify.ts';
import type { TestRecord } from '../../contract/copies.ts';
import { failureOf, testRestore } from '../../jobs/restore/test-restore.ts';
import { pace } from '../../jobs/restore/restore-copy.ts';
import type { StoredOptions } from '../../jobs/stored.ts';
import { findBackup } from '../../jobs/restore/sharded.ts';
import { formatBytes, formatMs } from '../../common/units.ts';
import { PgorbitError } from '../../system/errors.ts';
import { formatLsn } from '../../system/lsn.ts';
import { jobsOption, storedOptions } from '../backup-options.ts';
import { checkOptions, checksOf, renderChecks, type CheckOptions } from '../checks.ts';
import type { Command } from '../command.ts';
import type { Context } from '../context.ts';

interface Options extends StoredOptions, CheckOptions {
  restore?: boolean;
  dir?: string;
}

export function verify(command: Command): void {
  checkOptions(
    jobsOption(
      storedOptions(command.argument('[backup]', 'the name of the backup, or latest', 'latest')),
    )
      .option('--restore', 'restore it into a temporary copy, and run amcheck and the checks there')
      .option('--dir <folder>', 'with --restore: where the copy is made (default: PGORBIT_HOME)'),
  );
  command.example(
    "pgorbit backup verify\npgorbit backup verify --repo /srv/backups\npgorbit backup verify --restore -d shop -c 'select count(*) > 0 from orders'",
  );
  command.run<Options>(async (context, [wanted = 'latest'], options) => {
    if (options.restore === true) return restore(context, wanted, options);
    const stray = (['sql', 'command', 'db', 'dir'] as const).find((one) => one in options);
    if (stray !== undefined)
      throw new PgorbitError('usage', `--${stray} concerns the copy of a test restore`, {
        hint: 'add --restore',
      });
    const { system, label, datanodes } = await findBackup(context, options, wanted);
    context.progress.step(`read backup ${label}`);
    const describe = pace(formatBytes);
    const { info, lineage, chain, problems } = await verifyStored(system, label, {
      signal: context.signal,
      onProgress: (done, total) => context.progress.detail(describe(done, total)),
    });
    for (const part of datanodes) {
      context.progress.step(`read its part of ${part.info.group}`);
      const verdict = await verifyStored(part.system, part.info.label, {
        signal: context.signal,
      });
      problems.push(...verdict.problems);
    }
    context.progress.done();
    const sound = problems.length === 0;
    const others = lineage.slice(0, -1).map((one) => one.info.label);
    const builds = others.length === 0 ? '' : `, and so is what it builds on, ${others.join(', ')}`;
    const reach = chain?.pruned
      ? 'retention has removed the WAL after it, so it can be restored only to its end'
      : `with its WAL it can be restored to any moment from ${info.stopLsn} to ${formatLsn(chain?.end ?? 0n)}`;
    context.out.text(
      sound && datanodes.length > 0
        ? `${label} is ${context.style.green('sound')}, with the parts of all datanodes.\n`
        : sound
          ? `${label} is ${context.style.green('sound')}${builds}; ${reach}.\n`
          : `${label} is ${context.style.red('damaged')}:\n${problems.map(({ message }) => `  ${message}\n`).join('')}`,
    );
    context.out.document({
      repository: system.store.where,
      backup: info,
      lineage: lineage.map((one) => one.info.label),
      sound,
      problems,
      walTo: chain === null ? null : formatLsn(chain.end),
    });
    if (!sound)
      throw new PgorbitError('backup-damaged', problems[0]!.message, {
        hint: 'take a new backup now; another may be sound: `pgorbit backup ls`',
      });
  });
}

async function restore(context: Context, backup: string, options: Options): Promise<void> {
  const checks = await checksOf(context, options);
  const { passed, parts } = await testRestore(context, {
    ...options,
    database: options.db,
    backup,
    checks,
  });
  const { system, info, record } = parts[0]!;
  const tests = parts.map((part) => part.record);
  for (const test of tests) context.out.text(renderTest(context, test, tests.length > 1));
  const lineage = await lineageOf(system, info).catch(() => [{ info }]);
  const path = system.path('backups', info.label);
  context.out.document({
    repository: system.store.where,
    backup: info,
    lineage: lineage.map((one) => one.info.label),
    sound: passed,
    problems: tests.flatMap((test) => {
      const message = failureOf(test);
      return message === null ? [] : [{ path, kind: 'restore', message }];
    }),
    walTo: record.point?.lsn ?? null,
    tests,
  });
  if (!passed)
    throw new PgorbitError(
      'backup-damaged',
      `backup ${info.label} has failed the test: ${failureOf(record)}`,
      {
        hint:
          record.error?.hint ??
          'unless a query or -d is mistaken, the backup has the faults of its source: repair them there, and take a new one',
      },
    );
}

function renderTest(context: Context, test: TestRecord, isPart: boolean): string {
  const { backup, group, point, seconds, checks, error } = test;
  const name = isPart ? `${backup} of ${group}` : backup;
  const span = (count: number): string => formatMs(count * 1000);
  const failure = error === null ? [] : [{ name, ok: false, message: error.message }];
  const results = renderChecks(context, [...checks, ...failure]);
  if (point === null) return results;
  const last = point.time === null ? '' : `; the last transaction ended at ${point.time}`;
  return `${name} was restored to ${point.lsn}${last}.
The restore took ${span(seconds.verify + seconds.copy + seconds.replay)} (verify ${span(seconds.verify)}, copy ${span(seconds.copy)}, replay ${span(seconds.replay)}), and the checks ${span(seconds.amcheck + seconds.queries)}.
${results}`;
}
