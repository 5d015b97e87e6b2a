/**
 * Citus executes a statement on datanodes without the settings of the session. Results would then
 * depend on whether a statement goes to a datanode directly, so the coordinator has Citus pass on
 * those that shape values, and custom settings such as `app.tenant`. That works only within a
 * transaction block.
 */
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import type { SessionState } from '../../router/session/session-state.ts';
import type { Transaction } from '../commit/transaction.ts';
import { GTM, onAll } from '../nodes.ts';

/** The built-in settings on which the results of expressions depend, apart from the time zone. */
export const SHAPING_VALUES = [
  'DateStyle',
  'IntervalStyle',
  'timezone_abbreviations',
  'bytea_output',
  'default_text_search_config',
  'gin_fuzzy_search_limit',
  'lc_monetary',
  'lc_numeric',
  'lc_time',
  'quote_all_identifiers',
  'row_security',
  'search_path',
  'transform_null_equals',
  'xmlbinary',
  'xmloption',
];
const PASSED_ON = new RegExp(
  String.raw`^(?:TimeZone|${SHAPING_VALUES.join('|')})$|^(?!citus\.|pgorbit\.).*\.`,
);
export const PROPAGATE = 'set local citus.propagate_set_commands';

/** Returns a setting's name as the session's state has it, or null if the datanodes do not need it. */
export function neededName(written: string): string | null {
  const lower = written.toLowerCase();
  const name = ['TimeZone', ...SHAPING_VALUES].find((one) => one.toLowerCase() === lower) ?? lower;
  return PASSED_ON.test(name) ? name : null;
}

export const hasSettingsToPassOn = ({ settings }: SessionState): boolean =>
  Object.keys(settings).some((name) => PASSED_ON.test(name));

/**
 * Citus's own connections get the time limits of the role and the database. They would end a busy
 * transaction that leaves one datanode alone for a while, so they are turned off there.
 * @param limits the session's, which the gtm keeps
 */
export async function liftLimits(
  transaction: Transaction,
  limits: Partial<Record<string, number>>,
): Promise<void> {
  const names = Object.keys(limits).filter((name) => name.includes('transaction'));
  if (names.length === 0) return;
  const { backend } = await transaction.on(GTM);
  const commands = [
    `${PROPAGATE} = local`,
    ...names.map((name) => `set local ${name} = 0`),
    `${PROPAGATE} = none`,
    ...names.map((name) => `set local ${name} = ${limits[name]}`),
    `${PROPAGATE} to default`,
  ];
  await onAll(commands.map((sql) => backend.run(sql)));
}

/** SET would take a search path in one literal for the name of one schema. */
function asWritten(name: string, value: string): string {
  if (name !== 'search_path') return quoteLiteral(value);
  const schemas = [...value.matchAll(/"((?:[^"]|"")*)"|[^\s,]+/g)].map(
    ([plain, quoted]) =>
      quoted?.replaceAll('""', '"') ?? plain.replaceAll(/[A-Z]/g, (one) => one.toLowerCase()),
  );
  return schemas.map((one) => quoteLiteral(one)).join(', ') || "''";
}

/** Returns the commands that change the datanodes' settings from `former` to `settings`. */
export function assignments(
  settings: SessionState['settings'],
  former: SessionState['settings'],
): string[] {
  return Object.keys({ ...former, ...settings })
    .filter((name) => PASSED_ON.test(name))
    .map((name) => {
      const value = settings[name];
      return `set local ${quoteIdent(name)} = ${value === undefined ? 'default' : asWritten(name, value)}`;
    });
}

/**
 * Puts these settings in force on all datanodes that the open transaction uses, now or later.
 * @param former what the transaction has passed on before
 */
export async function passOnSettings(
  transaction: Transaction,
  former: SessionState | null,
): Promise<void> {
  const { backend } = await transaction.on(GTM);
  const commands = assignments(
    { ...transaction.state.settings, TimeZone: backend.parameters.get('TimeZone')! },
    former?.settings ?? {},
  );
  // Citus passes on the whole text of a request, so each command is a request of its own.
  await onAll(
    [`${PROPAGATE} = local`, ...commands, `${PROPAGATE} to default`].map((sql) => backend.run(sql)),
  );
}
