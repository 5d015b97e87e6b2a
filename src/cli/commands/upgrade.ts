import { upgrade } from '../../control/operate/upgrade.ts';
import { NEWEST, OLDEST, SUPPORTED } from '../../model/versions.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Define } from '../command.ts';
import type { MajorUse } from '../major-upgrade.ts';
import { parseCount } from '../quantities.ts';

export const define: Define = (command) => {
  command
    .argument('[version]', 'the minor release, such as 18.7 (default: the installed one)')
    .option('-g, --group <name>', 'act only on this group; not with --major or --rollback')
    .option('--major <version>', 'upgrade the data to this major version', asMajor)
    .option(
      '--bin <folder>',
      "with --major: the folder that has the new version's programs on every host",
    )
    .option('--rehearse', 'with --major: upgrade a copy, and forecast the pause')
    .option(
      '-j, --jobs <number>',
      'with --major: the number of processes that pg_upgrade uses (default: one for each core, up to 8)',
      asJobs,
    )
    .option('--will-reindex', 'with --major: accept indexes that you must rebuild afterwards')
    .option('--rollback', 'return to the data from before the last major upgrade')
    .option(
      '--accept-loss',
      "accept the loss of what --major can't carry over, or of what --rollback discards",
    )
    .option('--discard', 'delete the data that major upgrades and restores have kept')
    .option('-y, --yes', 'with --discard: do not ask for confirmation');
  command.example(
    'pgorbit upgrade\npgorbit upgrade 18.7\npgorbit upgrade --major 18 --rehearse\npgorbit upgrade --major 18',
  );
  command.run<MajorUse>(async (context, [wanted], options) => {
    checkUse(wanted, options);
    if (options.major !== undefined || options.rollback === true || options.discard === true)
      return (await import('../major-upgrade.ts')).runMajor(context, options);
    const upgraded = await upgrade(context, { wanted, group: options.group });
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

function asMajor(text: string): number {
  if (/^\d+$/.test(text) && Number(text) >= OLDEST && Number(text) <= NEWEST) return Number(text);
  throw new PgorbitError('usage', `${JSON.stringify(text)} is not a supported major version`, {
    hint: `pgorbit supports PostgreSQL ${SUPPORTED}; write a number such as 18`,
  });
}

const asJobs = (text: string): number => parseCount(text, '--jobs', 1, 256);

function checkUse(wanted: string | undefined, options: MajorUse): void {
  const { major, rollback, discard, bin, rehearse, jobs, acceptLoss, group } = options;
  const given = (...values: unknown[]): number => values.filter((one) => one !== undefined).length;
  const faults: [boolean, string][] = [
    [
      given(wanted, major, rollback, discard) > 1,
      'a minor release, --major, --rollback and --discard exclude each other',
    ],
    [
      given(major) < 1 && given(bin, rehearse, jobs, options.willReindex) > 0,
      '--bin, --rehearse, --jobs and --will-reindex need --major',
    ],
    [given(major, rollback) < given(acceptLoss), '--accept-loss needs --major or --rollback'],
    [
      given(major, rollback) > 0 && given(group) > 0,
      'all groups of a cluster have one major version, so --group is not possible here',
    ],
  ];
  const [, fault] = faults.find(([applies]) => applies) ?? [];
  if (fault !== undefined)
    throw new PgorbitError('usage', fault, { hint: 'see `pgorbit upgrade --help`' });
}
