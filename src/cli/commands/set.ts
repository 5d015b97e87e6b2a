import { PgorbitError } from '../../system/errors.ts';
import { changeSettings } from '../../control/change/members.ts';
import type { Define } from '../command.ts';

export const define: Define = (command) => {
  command
    .argument('<words...>', '[group] name=value …; `name=` goes back to the default')
    .option(
      '--no-restart',
      'do not restart members if a setting requires it; `pgorbit restart` does it later',
    );
  command.example(
    'pgorbit set shared_buffers=256MB work_mem=16MB\npgorbit set main log_min_duration_statement=',
  );
  command.run<{ restart?: boolean }>(async (context, operands, options) => {
    const { group, settings } = parseAssignments(operands.flat() as string[]);
    const { changes, status } = await changeSettings(context, settings, {
      group,
      restart: options.restart !== false,
    });
    context.out.text(
      changes.length === 0 ? 'Done. The manifest did not have to change.\n' : 'Done.\n',
    );
    context.out.document({ settings, changes, status });
  });
};

/** Parses the operands `[group] name=value …`. Pure. Throws `usage`. */
export function parseAssignments(words: readonly string[]): {
  group: string | undefined;
  settings: Record<string, string | null>;
} {
  const [first = '', ...rest] = words;
  const group = first.includes('=') ? undefined : first;
  const pairs = group === undefined ? words : rest;
  if (pairs.length === 0)
    throw new PgorbitError(
      'usage',
      `${JSON.stringify(first)} has no value: a setting is written name=value`,
      { hint: 'such as: pgorbit set shared_buffers=256MB' },
    );
  const settings: Record<string, string | null> = {};
  for (const pair of pairs) {
    const match = /^([A-Za-z_][\w.$]*)\s*=(.*)$/s.exec(pair);
    if (match === null)
      throw new PgorbitError('usage', `${JSON.stringify(pair)} is not name=value`, {
        hint: 'a value with blanks is quoted for the shell: "name=some value"',
      });
    const name = (match[1] ?? '').toLowerCase();
    if (Object.hasOwn(settings, name)) throw new PgorbitError('usage', `${name} is set twice`);
    settings[name] = (match[2] ?? '').trim() || null;
  }
  return { group, settings };
}
