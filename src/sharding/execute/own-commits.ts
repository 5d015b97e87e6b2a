/** Guards the code that runs on the gtm around a commit: procedures that commit, and deferred triggers. */
import { UpstreamError } from '../../wire/client.ts';
import { cstring, message } from '../../wire/buffer.ts';
import type { Hear } from '../../router/servers/backend.ts';
import { callsIn } from '../catalog/routines.ts';
import { passingGate } from '../commit/gate.ts';
import { GTM, unknownIfLost } from '../nodes.ts';
import type { Scope } from '../plan/inspect.ts';
import { SqlText } from '../plan/sql-text.ts';
import type { Context } from '../session/context.ts';
import { bind, execute, parse, SYNC } from '../session/exchange.ts';
import type { Request } from '../session/request.ts';
import { relay } from './answers.ts';
import { guarded, refusedUse } from './guards.ts';
import { forDatanodes } from '../plan/gtm-objects.ts';
import { parseStatement } from '../plan/tree.ts';

const RUN_DEFERRED = 'set constraints all immediate';

/**
 * Whether a CALL or DO may end transactions, and is allowed to. What it has committed can't be undone
 * when a guard refuses it, so no comment exempts its code from the search for distributed tables.
 */
export function commitsItself(text: string, { tables: { routines } }: Scope): boolean {
  if (!/\b(?:call|do)\b/i.test(text) || !/^(?:call|do)$/.test(new SqlText(text).word(0)))
    return false;
  const bodies = routines
    .reachedFrom(callsIn(text))
    .flatMap((name) => routines.named(name).map(({ body }) => body));
  return (
    [text, ...bodies].some((code) => /\b(?:commit|rollback)\b/i.test(code)) &&
    !bodies.some((code) => routines.namesTables(code))
  );
}

/**
 * Executes such a statement outside a transaction block. A server keeps the counts that the guard reads
 * until it is idle outside a transaction, so BEGIN follows in the same request. The statement's last
 * transaction thus stays open until they have been read.
 */
export async function runCommitting(
  { text, types, parameters, formats, opening }: Request,
  { transaction, write, analyst }: Context,
): Promise<Buffer> {
  const { backend: gtm } = await transaction.on(GTM);
  const check = async (before: string): Promise<void> => {
    const touched = analyst().tables.isCurrent ? 'select name from pg_catalog.pgxc_touched()' : '';
    const names = (await gtm.run(`${before}; ${touched}`)).map(([name]) => name!);
    if (names.length === 0) return;
    // The tables of the gtm have to be empty, because a new datanode is a copy of it.
    for (const name of names)
      await gtm
        .run(`rollback; delete from only ${name.slice('table '.length)}`)
        .catch(() => undefined);
    throw refusedUse(names[0]!, GTM);
  };
  const following = ['begin', RUN_DEFERRED].flatMap((sql) => [
    parse('', sql),
    bind('', ''),
    execute(''),
  ]);
  const messages = [
    parse('', text, types),
    bind('', '', formats, parameters),
    message('D', cstring('P')),
    execute(''),
  ];
  let hasEnded = false;
  const fetch = (hear: Hear): Promise<void> =>
    gtm.exchange(Buffer.concat([...messages, ...following, SYNC]), (type, bytes) => {
      if (type === 'T' || type === 'n') write(opening(type === 'T' ? bytes : null));
      if (!hasEnded || type === 'N') hear(type, bytes);
      hasEnded ||= type === 'C';
    });
  await gtm.run('select pg_catalog.pg_stat_force_next_flush()');
  try {
    // Nothing can precede the code's own commits, so it passes the gate once, for all of them.
    if (transaction.isGated) await gtm.run(`begin; ${await passingGate(gtm)} rollback`);
    const end = await relay(gtm, fetch, write).catch(async (error: unknown) => {
      // An empty table may have caused the error.
      if (error instanceof UpstreamError) await check('rollback');
      throw error;
    });
    await check('');
    await gtm.run('commit');
    return end;
  } catch (error) {
    if (gtm.status !== 'I') await gtm.run('rollback').catch(() => gtm.close());
    return unknownIfLost(error);
  }
}

/** Whether a DDL statement gives a temporary table a deferrable trigger. */
export function defersOnGtm(text: string, scope: Scope): boolean {
  if (!/defer/i.test(text)) return false;
  const statement = parseStatement(text);
  return 'CreateTrigStmt' in statement && forDatanodes(text, statement, scope) === null;
}

/** Fires the deferred triggers of temporary tables before the commit, which no guard could follow. */
export async function runDeferredTriggers(context: Context): Promise<void> {
  const { transaction, write } = context;
  if (!transaction.has(GTM)) return;
  await guarded(context, async () => {
    const { backend: gtm } = await transaction.on(GTM);
    const messages = Buffer.concat([parse('', RUN_DEFERRED), bind('', ''), execute(''), SYNC]);
    await relay(gtm, (hear) => gtm.exchange(messages, hear), write);
  });
}
