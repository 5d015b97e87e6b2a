/**
 * A trigger that is enabled ALWAYS often copies changes elsewhere, as that of pg_repack does. Rows that
 * bypass it can be lost there, and other such triggers must not fire twice, so a person chooses. Pure.
 */
import type { AlwaysTriggers } from '../../../model/undo.ts';
import { PgorbitError } from '../../../system/errors.ts';
import type { Hook } from './catalog.ts';
import type { Target } from './model.ts';

/** The number of rows for each statement. */
export type Writes = Record<'INSERT' | 'UPDATE' | 'DELETE', number>;

export const isAlwaysTrigger = ({ kind, isAlways, isInternal }: Hook): boolean =>
  kind === 'TRIGGER' && isAlways && !isInternal;

/** Those that one of these statements would fire. An UPDATE can move a row to another partition. */
export function firedBy({ members }: Target, statements: readonly string[]): Hook[] {
  const mayMove = members.length > 1 && statements.includes('UPDATE');
  return members
    .flatMap(({ hooks }) => hooks.filter(isAlwaysTrigger))
    .filter(({ events }) => events.some((one) => mayMove || statements.includes(one)));
}

const namesOf = (triggers: readonly Hook[]): string[] => [
  ...new Set(triggers.map(({ name }) => name)),
];

export function titleOf(target: Target, triggers: readonly Hook[]): string {
  const names = namesOf(triggers);
  return `${target.name} has the ENABLE ALWAYS trigger${names.length > 1 ? 's' : ''} ${names.join(', ')}`;
}

/** The choice holds for all tables, so the triggers of all are named. @throws `unsafe` */
export function requireChoice(
  tables: readonly [Target, Writes][],
  choice: AlwaysTriggers | undefined,
): void {
  const firing = tables.flatMap(([target, writes]) => {
    const statements = Object.entries(writes).flatMap(([name, rows]) => (rows > 0 ? name : []));
    const fired = firedBy(target, statements).filter(
      ({ isUnsafe }) => isUnsafe || choice !== 'fire',
    );
    return fired.length > 0 ? { target, fired } : [];
  });
  if (firing.length === 0) return;
  const title = firing.map(({ target, fired }) => titleOf(target, fired)).join('; ');
  if (choice === undefined)
    throw new PgorbitError('unsafe', `nothing was merged: ${title}`, {
      reason: 'always-triggers',
      subject: firing
        .map(({ target, fired }) => `${target.name}: ${namesOf(fired).join(', ')}`)
        .join('; '),
      hint: "a trigger that copies changes elsewhere, as pg_repack's does, needs `pgorbit undo ID --merge --always-triggers fire`. With `--always-triggers skip` it is disabled like the others",
    });
  if (choice === 'fire')
    throw new PgorbitError(
      'unsafe',
      `nothing was merged: ${title}, which would run an ordinary role's code as a superuser`,
      { hint: 'give the table to an ordinary role, or use --always-triggers skip' },
    );
}
