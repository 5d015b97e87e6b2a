/**
 * Citus executes a statement on datanodes without the settings of the session. Results would then
 * depend on whether a statement goes to a datanode directly, so the coordinator has Citus pass on
 * the time zone and custom settings such as `app.tenant`. That works only within a transaction block.
 */
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import type { SessionState } from '../../router/session/session-state.ts';
import type { Transaction } from '../commit/transaction.ts';
import { GTM, onAll } from '../nodes.ts';

const PASSED_ON = /^TimeZone$|^(?!citus\.|pgorbit\.).*\./;
const PROPAGATE = 'set local citus.propagate_set_commands';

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

/** Puts these settings in force on all datanodes that the open transaction uses, now or later. */
export async function passOnSettings(transaction: Transaction): Promise<void> {
  const { backend } = await transaction.on(GTM);
  const commands = Object.entries({
    ...transaction.state.settings,
    TimeZone: backend.parameters.get('TimeZone')!,
  })
    .filter(([name]) => PASSED_ON.test(name))
    .map(([name, value]) => `set local ${quoteIdent(name)} = ${quoteLiteral(value)}`);
  // Citus passes on the whole text of a request, so each command is a request of its own.
  await onAll(
    [`${PROPAGATE} = local`, ...commands, `${PROPAGATE} to default`].map((sql) => backend.run(sql)),
  );
}
