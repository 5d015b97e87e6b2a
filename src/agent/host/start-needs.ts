/**
 * Refuses settings with which the servers of a running group would not start again, because they
 * have prepared transactions or replication slots that the settings do not allow.
 */
import { DEFAULT_SETTINGS } from '../../engine/settings.ts';
import type { Sql } from '../../engine/sql.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';

/** The numbers of objects that a server must restore from disk when it starts. */
export interface StartNeeds {
  preparedTransactions: number;
  /** All replication slots, and those that need `wal_level = logical`, as none does from PostgreSQL 19 on. */
  slots: number;
  logicalSlots: number;
}

export async function startNeeds(sql: Pick<Sql, 'query'>): Promise<StartNeeds> {
  const [row] = await sql.query<StartNeeds>(
    `select (select count(*)::int from pg_prepared_xacts) as "preparedTransactions",
      count(*)::int as slots,
      (count(*) filter (where slot_type = 'logical' and current_setting('server_version_num')::int < 190000))::int as "logicalSlots"
     from pg_replication_slots where not temporary`,
  );
  return row!;
}

interface Rule {
  setting: string;
  /** PostgreSQL's default, which applies if pgorbit sets none. */
  standard: string;
  /** Describes the objects that would prevent a start with `value`; null if there are none. */
  exceeds: (needs: StartNeeds, value: string) => string | null;
  hint: string;
}

const RULES: readonly Rule[] = [
  {
    setting: 'max_prepared_transactions',
    standard: '0',
    exceeds: ({ preparedTransactions }, value) =>
      preparedTransactions > Number(value)
        ? `prepared transactions: ${preparedTransactions}`
        : null,
    hint: 'finish them with COMMIT PREPARED or ROLLBACK PREPARED: see pg_prepared_xacts',
  },
  {
    setting: 'max_replication_slots',
    standard: '10',
    exceeds: ({ slots }, value) => (slots > Number(value) ? `replication slots: ${slots}` : null),
    hint: 'drop those that nobody needs: see pg_replication_slots; each other member needs one',
  },
  {
    setting: 'wal_level',
    standard: 'replica',
    exceeds: ({ logicalSlots }, value) =>
      logicalSlots > 0 && value.toLowerCase() !== 'logical'
        ? `logical replication slots: ${logicalSlots}`
        : null,
    hint: 'drop them first: see pg_replication_slots',
  },
];

/**
 * Throws `setting-refused` for the first changed setting with which a server would not start.
 * @param ask returns what the primary of each group needs. Groups that do not answer are missing.
 */
export async function refuseUnstartable(
  before: ClusterSpec,
  after: ClusterSpec,
  ask: () => Promise<Readonly<Record<string, StartNeeds>>>,
): Promise<void> {
  const defaults = DEFAULT_SETTINGS(after.engine.version ?? 0);
  const changed = Object.keys(after.groups).flatMap((group) =>
    RULES.flatMap((rule) => {
      const valueIn = ({ groups }: ClusterSpec): string =>
        groups[group]?.settings[rule.setting] ?? defaults[rule.setting] ?? rule.standard;
      const value = valueIn(after);
      return value === valueIn(before) ? [] : [{ group, value, ...rule }];
    }),
  );
  if (changed.length === 0) return;
  const needs = await ask();
  for (const { group, setting, value, exceeds, hint } of changed) {
    const own = needs[group];
    const found = own === undefined ? null : exceeds(own, value);
    if (found === null) continue;
    throw new PgorbitError(
      'setting-refused',
      `${setting} can't be ${value} in group ${group}: the servers would not start again, because of their ${found}`,
      { hint },
    );
  }
}
