import { resolve } from 'node:path';
import type { Define } from '../command.ts';
import type { Context } from '../context.ts';
import type { Finding } from '../../control/machine/finding.ts';
import { collectReport } from '../../control/machine/report.ts';
import { exists } from '../../system/durable.ts';
import { writeFile } from '../../system/paths/fs.ts';
import { PgorbitError } from '../../system/errors.ts';
import { diagnose } from '../../control/machine/diagnose.ts';
import { renderFindings } from '../print/doctor.ts';

export const define: Define = (command) => {
  command.option('--report <file>', 'also collect a bug report from all hosts in this new file');
  command.example('pgorbit doctor\npgorbit doctor --report report.json');
  command.run<{ report?: string }>(async (context, _operands, options) => {
    const file = options.report === undefined ? undefined : resolve(context.cwd, options.report);
    if (file !== undefined && (await exists(file)))
      throw new PgorbitError('usage', `${file} exists already`, { hint: 'name a new file' });
    const findings = await diagnose(context);
    context.out.text(renderFindings(findings, context.style));
    const report = file === undefined ? undefined : await writeReport(context, file, findings);
    context.out.document({ checks: findings, ...(report && { report }) });
    const failed = findings.filter((finding) => finding.state === 'fail');
    if (failed.length > 0)
      throw new PgorbitError(
        'operation-failed',
        `these checks failed: ${failed.map((finding) => finding.what).join(', ')}`,
        { hint: 'follow the advice after each arrow, then run `pgorbit doctor` again' },
      );
  });
};

async function writeReport(
  context: Context,
  file: string,
  findings: Finding[],
): Promise<{ file: string; missing: string[] }> {
  const { content, missing } = await collectReport(context, findings);
  await writeFile(file, `${JSON.stringify(content, null, 2)}\n`, { flag: 'wx', mode: 0o600 }).catch(
    (cause: unknown) => {
      throw new PgorbitError('operation-failed', `${file} could not be written`, {
        hint: 'name a new file in a folder that exists, on a disk with room',
        cause,
      });
    },
  );
  for (const part of missing) context.progress.warn(`the report lacks ${part}`);
  context.out.text(
    `\nThe report is in ${file}. It has names and addresses, so read it before you pass it on.\n`,
  );
  return { file, missing };
}
