import type { Command, Define } from '../command.ts';
import { listWal, verifyWal } from '../../control/observe/wal.ts';
import { PgorbitError } from '../../system/errors.ts';
import { describeDamage, renderCheck, renderContents } from '../print/wal.ts';

export const define: Define = (command) => {
  list(walCommand(command, 'ls', 'segments and timelines'));
  verify(walCommand(command, 'verify', 'read every record, and say what is missing or damaged'));
};

function walCommand(parent: Command, name: string, summary: string): Command {
  return parent
    .sub(name, summary)
    .argument('[path]', 'a folder with WAL: pg_wal, a data directory, or the folder of a logger')
    .option(
      '-m, --member <name>',
      'the WAL of this member, or group/member, which runs on this machine',
    );
}

function list(command: Command): void {
  command.example('pgorbit wal ls --member n3\npgorbit wal ls /srv/archive');
  command.run<{ member?: string }>(async (context, [path], options) => {
    const wal = await listWal(context, { path, member: options.member });
    context.out.text(renderContents(wal));
    context.out.document(wal);
  });
}

function verify(command: Command): void {
  command.example('pgorbit wal verify --member n3\npgorbit wal verify /srv/archive');
  command.run<{ member?: string }>(async (context, [path], options) => {
    context.progress.step('read the WAL');
    const wal = await verifyWal(context, { path, member: options.member });
    context.progress.done();
    context.out.text(renderCheck(wal, context.style));
    context.out.document(wal);
    const [first] = [
      ...wal.damaged.map((damage) => describeDamage(wal, damage)),
      ...wal.gaps.map((gap) => `${wal.dir}: WAL from ${gap.from} to ${gap.to} is missing`),
    ];
    if (first === undefined) return;
    throw new PgorbitError('wal-invalid', first, {
      hint: 'copy the segment from another member or from the archive; a member that needs it is reinitialized from the primary',
    });
  });
}
