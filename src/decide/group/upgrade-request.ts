/** Checks the requests of `pgorbit upgrade --major` and `--rollback`, and chooses their data. */
import type { Restore, RestoreAction } from '../../model/restore.ts';
import { PgorbitError } from '../../system/errors.ts';
import { isMember, type Context } from './context.ts';
import { refuseUnknown } from './news.ts';

export type Wanted = Pick<Restore, 'member' | 'source' | 'timeline'>;

export function wantedUpgrade(
  context: Context,
  action: Extract<RestoreAction, { do: 'upgrade' }>,
): Wanted {
  const { do: _, ...wanted } = action;
  const { group, primary, engine = context.input.engine } = context.record;
  refuseUnknown(context, primary);
  const report = primary === null ? null : context.report(primary);
  if (primary === null || report?.ready !== true)
    throw new PgorbitError('state-conflict', `group ${group} is busy: it has no running primary`, {
      hint: 'Try again when `pgorbit status` shows one.',
    });
  const major = engine?.version ?? Number.parseInt(report.release?.runs ?? '', 10);
  if (!((wanted.engine.version ?? 0) > major))
    throw new PgorbitError('usage', `group ${group} runs PostgreSQL ${major} already`, {
      hint: 'An upgrade needs a later major version.',
    });
  return { member: primary, source: { kind: 'upgrade', ...wanted }, timeline: 1 };
}

export function wantedRollback(context: Context, acceptsLoss: boolean): Wanted {
  const { group, upgraded, members } = context.record;
  const keeps = Object.values(members).find(({ replaced = [] }) =>
    replaced.some((one) => one.number === upgraded?.number && one.ofPrimary && !one.discarded),
  );
  const isUp = keeps !== undefined && answers(context, keeps.name);
  const member = isUp ? keeps.name : notYetUpgraded(context);
  if (upgraded === undefined || (member === null && keeps === undefined))
    throw new PgorbitError('usage', `group ${group} has kept no data from before an upgrade`, {
      hint: '`pgorbit restore --as NAME` restores a backup of the former version as a new cluster.',
    });
  if (member === null || (!isUp && !acceptsLoss))
    throw new PgorbitError(
      'host-unreachable',
      `the data from before the upgrade are kept on ${keeps?.host ?? 'a host that is gone'}, whose agent does not report`,
      {
        hint: `Start that agent first.${member === null ? '' : ` If the host is lost, \`pgorbit upgrade --rollback --accept-loss\` continues with the data of ${member}.`}`,
      },
    );
  const { number, former, newEnd } = upgraded;
  return {
    member,
    source: {
      kind: 'kept',
      number,
      system: former,
      ...(!acceptsLoss && { unlessWrittenSince: newEnd }),
    },
    // Skip the number that a replica would have used if somebody had promoted it by hand.
    timeline: former.timeline + 2,
  };
}

export const answers = (context: Context, name: string): boolean =>
  isMember(context, name) && context.report(name) !== null;

/** If the primary is lost before any replica has the new system, the replicas have the old one. */
function notYetUpgraded(context: Context): string | null {
  const { members, voters } = context.record;
  const replicas = Object.values(members).filter(({ role }) => role === 'replica');
  if (replicas.some(({ name, joined }) => joined && answers(context, name))) return null;
  const [found] = replicas
    .filter(({ name }) => answers(context, name) && context.spec.members[name]?.promote !== false)
    .filter(({ name, incarnation }) => (context.report(name)?.incarnation ?? 0) < incarnation)
    .sort((a, b) => Number(voters.includes(b.name)) - Number(voters.includes(a.name)));
  return found?.name ?? null;
}
