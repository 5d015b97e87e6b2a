import { removeMembers } from '../../control/change/members.ts';
import type { Define } from '../command.ts';
import { confirmChange } from '../confirm.ts';

export const define: Define = (command) => {
  command.argument(
    '<member...>',
    'a member, group/member, a datanode or a coordinator; several are removed together',
  );
  command.option(
    '-y, --yes',
    'do not ask for confirmation; a script needs this only to end quorum commit',
  );
  command.example('pgorbit remove n3\npgorbit remove dn3');
  command.run<{ yes?: boolean }>(async (context, operands, options) => {
    // commander passes the operands of a variadic argument as one array.
    const removed = [...new Set(operands.flat() as string[])];
    const asks = context.interactive && options.yes !== true;
    const loss = `this removes ${removed.join(', ')}, and deletes ${removed.length === 1 ? 'its' : 'their'} files`;
    const { changes, status } = await removeMembers(context, removed, {
      confirm: (losses) => confirmChange(context, options, losses, asks ? [loss] : []),
    });
    context.out.text(
      `${removed.join(', ')} ${removed.length === 1 ? 'is' : 'are'} gone${changes.some(({ kind }) => kind === 'member') ? ', with slot and files' : ''}.\n`,
    );
    context.out.document({ removed, changes, status });
  });
};
