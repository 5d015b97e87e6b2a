import { upgrade } from '../../control/operate/upgrade.ts';
import type { Define } from '../command.ts';

export const define: Define = (command) => {
  command
    .argument('[version]', 'the minor release, such as 18.7 (default: the installed one)')
    .option('-g, --group <name>', 'only this group (default: all)');
  command.example('pgorbit upgrade\npgorbit upgrade 18.7');
  command.run<{ group?: string }>(async (context, [wanted], { group }) => {
    const upgraded = await upgrade(context, { wanted, group });
    const names = upgraded.members.map(({ member }) => member).join(', ');
    const now = `PostgreSQL ${upgraded.releases.join(' and ')}`;
    context.out.text(
      names === ''
        ? `Nothing to do: no later minor release than ${now} is installed.\n`
        : `${names} now run ${now}.\n`,
    );
    context.out.document(upgraded);
  });
};
