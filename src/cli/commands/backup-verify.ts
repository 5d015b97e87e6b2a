import { verifyStored } from '../../backup/verify.ts';
import type { StoredOptions } from '../../control/backup/stored.ts';
import { findBackup } from '../../control/shards/stored.ts';
import { formatBytes } from '../../control/units.ts';
import { PgorbitError } from '../../system/errors.ts';
import { formatLsn } from '../../system/lsn.ts';
import { storedOptions } from '../backup-options.ts';
import type { Command } from '../command.ts';

export function verify(command: Command): void {
  storedOptions(command.argument('[backup]', 'its name, or latest', 'latest'));
  command.example('pgorbit backup verify\npgorbit backup verify --from /srv/backups');
  command.run<StoredOptions>(async (context, [wanted = 'latest'], options) => {
    const { system, label, datanodes } = await findBackup(context, options, wanted);
    context.progress.step(`read backup ${label}`);
    const { info, lineage, chain, problems } = await verifyStored(system, label, {
      signal: context.signal,
      onProgress: (done, total) =>
        context.progress.detail(`${formatBytes(done)} of ${formatBytes(total)}`),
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
    context.out.text(
      sound && datanodes.length > 0
        ? `${label} is ${context.style.green('sound')}, with the parts of all datanodes.\n`
        : sound
          ? `${label} is ${context.style.green('sound')}${builds}; with its WAL it can be restored to any moment from ${info.stopLsn} to ${formatLsn(chain!.end)}.\n`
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
