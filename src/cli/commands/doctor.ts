import type { Define } from '../command.ts';
import { PgorbitError } from '../../system/errors.ts';
import { diagnose } from '../../control/machine/diagnose.ts';
import { renderFindings } from '../print/doctor.ts';

export const define: Define = (command) => {
  command.example('pgorbit doctor');
  command.run(async (context) => {
    const findings = await diagnose(context);
    context.out.text(renderFindings(findings, context.style));
    context.out.document({ checks: findings });
    const failed = findings.filter((finding) => finding.state === 'fail');
    if (failed.length > 0)
      throw new PgorbitError(
        'operation-failed',
        `these checks failed: ${failed.map((finding) => finding.what).join(', ')}`,
        { hint: 'follow the advice after each arrow, then run `pgorbit doctor` again' },
      );
  });
};
