import { removeMembers } from '../../control/change/members.ts';
import type { Define } from '../command.ts';

export const define: Define = (command) => {
  command.argument(
    '<member...>',
    'a member, group/member, a datanode or a coordinator; several are removed together',
  );
  command.example('pgorbit remove n3\npgorbit remove dn3');
  command.run(async (context, operands) => {
    // commander passes the operands of a variadic argument as one array.
    const removed = [...new Set(operands.flat() as string[])];
    const { changes, status } = await removeMembers(context, removed);
    context.out.text(
      `${removed.join(', ')} ${removed.length === 1 ? 'is' : 'are'} gone${changes.some(({ kind }) => kind === 'member') ? ', with slot and files' : ''}.\n`,
    );
    context.out.document({ removed, changes, status });
  });
};
