/**
 * Finds problems of a running member that a person has to know about: somebody has changed
 * something in the server that the cluster relies on, and pgorbit can't or must not change it back.
 * Pure.
 */
import { basename } from 'node:path';
import { AUTO_CONF_FILE } from '../../engine/config.ts';
import type { ControlData } from '../../engine/control.ts';
import { refusalOf, waitsForOthers } from '../../engine/settings.ts';
import type { EventDraft } from '../../system/event.ts';
import type { MemberProblem } from '../../model/report.ts';
import type { SessionSettings } from '../../engine/accounts.ts';
import { quoteIdent } from '../../engine/quote.ts';
import { LIMITS } from './configuration.ts';
import type { Refusal } from './new-clients.ts';
import type { ForeignSetting, InForce, Observation } from './observe.ts';
import type { RefusedSettings } from '../../contract/member-files.ts';
import { shownRule, shownSetting } from '../../model/conceal.ts';
import { PARTIAL_COPY_OF } from '../../model/restore.ts';

/** A problem without the time at which it was first found. */
export type Finding = Omit<MemberProblem, 'since'>;

export interface Looked {
  member: string;
  /** Whether the group has `commit: quorum`. */
  quorum: boolean;
  observation: Pick<Observation, 'inRecovery' | 'replayPaused' | 'logicalSlots' | 'sendersUsedUp'>;
  inForce: InForce;
  /** Why new clients can't connect; null if they can. */
  refusal: Refusal | null;
  /** Why the server runs with former settings, if it does not start with the changed ones. */
  refused: RefusedSettings | undefined;
  /** The primary's limits, from this member's pg_control. Used if replay is paused. */
  limits: ControlData['limits'] | null;
  /** The settings of pgorbit.conf. */
  wanted: ReadonlyMap<string, string>;
}

const READ_ONLY = 'default_transaction_read_only';

const setsReadOnlyForAll = ({ role, database, settings }: SessionSettings): boolean =>
  role === null && database === null && settings.some((one) => one.startsWith(`${READ_ONLY}=`));

export function findProblems(looked: Looked): Finding[] {
  const { member, observation, inForce } = looked;
  const found: Finding[] = [];
  if (looked.refusal !== null) found.push(refusedClients(looked.refusal));
  if (observation.sendersUsedUp)
    found.push({
      code: 'replicas-refused',
      level: 'warning',
      message: "replicas can't connect: as many WAL senders run as max_wal_senders allows",
      hint: 'end those that nobody needs (`select * from pg_stat_replication`), or `pgorbit set max_wal_senders=N`',
    });
  if (looked.refused !== undefined) found.push(formerValues(member, looked.refused));
  if (observation.replayPaused) found.push(pausedReplay(looked));
  for (const { file, line, error } of inForce.errors)
    found.push({
      code: 'settings-unreadable',
      level: 'warning',
      message: `${basename(file)} has an error in line ${line} (${error}): PostgreSQL would not start again, and may ignore changes of its settings`,
      hint: `correct ${file}, then \`pgorbit reload ${member}\``,
    });
  for (const { name, lasts } of observation.inRecovery ? observation.logicalSlots : [])
    if (!lasts)
      found.push({
        code: 'slot-incomplete',
        level: 'info',
        message: `a failover to this member would lose the logical slot ${name}, whose copy is not complete`,
        hint: 'a copy is complete after the consumer of the slot has used it; drop the slot if it has none',
      });
  found.push(...inForce.ruleErrors.map(invalidRule));
  if (!inForce.passwordKnown)
    found.push({
      code: 'password-unknown',
      level: 'info',
      message:
        'the password of postgres was changed in PostgreSQL, and pgorbit does not know it: `pgorbit sql`, `psql` and `uri` need it',
      hint: 'run `pgorbit password` with that password, or with a new one',
    });
  if (inForce.readOnly && !observation.inRecovery)
    found.push({
      code: 'read-only',
      level: 'warning',
      message: 'new sessions can only read: default_transaction_read_only is on',
      hint: inForce.sessionSettings.some(setsReadOnlyForAll)
        ? `\`begin read write; alter role all reset ${READ_ONLY}; commit\``
        : `\`pgorbit set ${READ_ONLY}=off\``,
      stops: 'writes',
    });
  for (const setting of inForce.foreign) {
    const finding = foreign(setting, looked);
    if (finding !== null) found.push(finding);
  }
  return [...found, ...inForce.sessionSettings.flatMap((one) => ofSessions(one, looked))];
}

export const refusedClients = ({ message, ...more }: Refusal): Finding => ({
  code: 'clients-refused',
  level: 'warning',
  message: `new clients can't connect: ${message}`,
  ...more,
});

export const CLIENTS_KEPT_OUT: Finding = refusedClients({
  message: 'this site is detached, and the group is not yet cut off from other systems',
  hint: 'that needs a primary that can commit; `pgorbit site detach --yes` waits for it, and names what fails',
  stops: 'writes',
});

export function formerValues(member: string, { settings, why }: RefusedSettings): Finding {
  const values = Object.entries(settings).map(
    ([name, value]) => `${name} = ${shownSetting(name, value) || "''"}`,
  );
  return {
    code: 'former-settings',
    level: 'warning',
    message: `the server does not start with its new settings, and runs with ${values.join(', ')} as before: ${why}`,
    hint: `change them again with \`pgorbit set\`, or solve the cause, then \`pgorbit restart ${member}\``,
  };
}

/** PostgreSQL also reports an error for a rule that it accepts, but that never matches. */
function invalidRule({ key, rule, error }: InForce['ruleErrors'][number]): Finding {
  const accepted = error.includes('cannot match');
  const shown = shownRule(rule);
  // The error may quote a part of the rule.
  const why = shown === rule ? error : error.replace(/\s*[:"].*/s, '');
  return {
    code: 'access-rule-invalid',
    level: accepted ? 'info' : 'warning',
    message: `PostgreSQL can't use the rule "${shown}" in ${key}.conf (${why})${accepted ? '' : ': the rules that were in force before still apply, and the server would not start again'}`,
    hint: `correct \`${key}\` in the manifest, then run \`pgorbit up\``,
  };
}

/**
 * PostgreSQL itself pauses replay if one of these limits is lower than on the primary. Resuming
 * replay would shut the server down ("Hot Standby", "Administrator's Overview"). pgorbit.conf
 * already has the higher value, so a restart is enough.
 */
function pausedReplay({ member, inForce, limits }: Looked): Finding {
  const code = 'replay-paused' as const;
  const level = 'warning';
  const tooLow = LIMITS.filter(
    ([name, key]) => limits !== null && (inForce.limits[name] ?? Infinity) < limits[key],
  ).map(([name]) => name);
  return tooLow.length > 0
    ? {
        code,
        level,
        message: `replay is paused, because ${tooLow.join(', ')} must not be lower than on the primary; readers see old data`,
        hint: `\`pgorbit restart ${member}\``,
      }
    : {
        code,
        level,
        message: 'replay is paused; readers see old data',
        hint: `\`select pg_wal_replay_resume()\` on ${member}`,
      };
}

function foreign(
  setting: ForeignSetting,
  { member, quorum, inForce, wanted }: Looked,
): Finding | null {
  const { name, value, file, line } = setting;
  const where = `line ${line} of ${basename(file)}`;
  const refusal = refusalOf(name, value, quorum);
  if (refusal !== null) {
    const waits = inForce.pendingRestart.includes(name);
    // pgorbit is already reverting this change, which was made by ALTER SYSTEM.
    if (!waits && basename(file) === AUTO_CONF_FILE) return null;
    return {
      code: 'setting-harmful',
      level: 'warning',
      message: `${name} is ${shownSetting(name, value)} (${where}), and must not be: ${refusal.reason}`,
      hint: waits
        ? `\`pgorbit restart ${member}\``
        : `take the line out of ${file}, then \`pgorbit reload ${member}\``,
    };
  }
  const own = wanted.get(name.toLowerCase());
  // Until the restart, the server reports the old value and the line that it came from.
  return own === undefined ||
    own.toLowerCase() === value.toLowerCase() ||
    inForce.pendingRestart.includes(name)
    ? null
    : {
        code: 'setting-overridden',
        level: 'info',
        message: `${name} is ${shownSetting(name, value)} (${where}), and not ${shownSetting(name, own)}`,
        hint:
          basename(file) === AUTO_CONF_FILE
            ? `\`pgorbit set ${name}=VALUE\` sets it for the group, and removes it from ${AUTO_CONF_FILE} on every member`
            : `take the line out of ${file}, then \`pgorbit reload ${member}\``,
      };
}

/**
 * Finds harmful settings that apply to all sessions of a role or database. A session may lower
 * synchronous_commit for itself, but a person should know if every session of a role does.
 */
function ofSessions({ role, database, settings }: SessionSettings, { quorum }: Looked): Finding[] {
  const whose = [
    ...(role === null ? [] : [`of role ${role}`]),
    ...(database === null ? [] : [`in database ${database}`]),
  ].join(' ');
  const sessions = whose === '' ? 'all sessions' : `sessions ${whose}`;
  const reset =
    role === null && database !== null
      ? `alter database ${quoteIdent(database)}`
      : `alter role ${role === null ? 'all' : quoteIdent(role)}${database === null ? '' : ` in database ${quoteIdent(database)}`}`;
  return settings.flatMap((setting): Finding[] => {
    const [, name = '', value = ''] = /^([^=]*)=(.*)$/s.exec(setting) ?? [];
    const hint = `\`${reset} reset ${name}\``;
    if (quorum && name === 'synchronous_commit' && !waitsForOthers(value))
      return [
        {
          code: 'commits-weakened',
          level: 'info',
          message: `commits of ${sessions} are acknowledged before a majority has them, and a failover may lose them: synchronous_commit is ${value}`,
          hint,
        },
      ];
    if (name === PARTIAL_COPY_OF && whose === '')
      return [
        {
          code: 'partial-copy',
          level: 'info',
          message: `this is a partial copy: it has only some of the databases of cluster ${value}`,
          hint: `it can't take the place of ${value}; restore without --db for that`,
        },
      ];
    if (name === READ_ONLY && isOn(value) && whose !== '')
      return [
        {
          code: 'read-only-sessions',
          level: 'info',
          message: `${sessions} can only read: default_transaction_read_only is ${value}`,
          hint,
        },
      ];
    return [];
  });
}

const isOn = (value: string): boolean => /^(on|t|tr|tru|true|y|ye|yes|1)$/i.test(value);

/**
 * Adds to each current problem the time at which it was first found, and returns an event for each
 * problem that has begun or ended.
 */
export function compareProblems(
  before: readonly MemberProblem[],
  found: readonly Finding[],
  now: string,
): { problems: MemberProblem[]; events: Pick<EventDraft, 'level' | 'kind' | 'message'>[] } {
  const isSame = (a: Finding, b: Finding): boolean => a.code === b.code && a.message === b.message;
  const known = (one: Finding): MemberProblem | undefined =>
    before.find((other) => isSame(one, other));
  // A slot that was at risk, and is lost now, is not resolved.
  const goesOn = (one: Finding, other: Finding): boolean =>
    isSame(one, other) ||
    (one.code === 'wraparound' && other.code === 'wraparound') ||
    (one.slot !== undefined && one.slot === other.slot);
  const ended = before.filter((one) => !found.some((other) => goesOn(one, other)));
  return {
    problems: found.map((one) => ({ ...one, since: known(one)?.since ?? now })),
    events: [
      ...found
        .filter((one) => known(one) === undefined)
        .map(({ level, code, message, hint }) => ({
          // Such a slot does not impair the group yet, but somebody has to act.
          level: code === 'slot-at-risk' ? ('warning' as const) : level,
          kind: code,
          message: `${message} (${hint})`,
        })),
      ...ended.map(({ message }) => ({
        level: 'info' as const,
        kind: 'problem-solved' as const,
        message: `resolved: ${message}`,
      })),
    ],
  };
}
