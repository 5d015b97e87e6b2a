/**
 * What a session sees: its settings, its search path and the definitions of tables. The session's
 * connection to the gtm is the authority for all of them. They are read from there again after each
 * statement that may have changed them.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import { isOff } from '../../engine/settings.ts';
import { Analyst } from '../plan/analysis.ts';
import type { DefinitionChange } from './context.ts';
import type { Database } from '../catalog/database.ts';
import { isExact } from '../execute/exact-text.ts';
import { GTM, notSupported } from '../nodes.ts';
import type { SearchPath, Tables } from '../catalog/tables.ts';
import type { Transaction } from '../commit/transaction.ts';
import type { Request } from './request.ts';
import { SettingNames } from './setting-names.ts';
import { LIMITS, type Limit, type TimeLimits } from './time-limits.ts';
import { MAP_SETTING } from '../catalog/datanode.sql.ts';

/**
 * pg_settings has neither custom settings, such as `app.tenant`, nor the role, so they are read by
 * name, but not an extension's, which the session may not be allowed to set.
 * The role comes last, because other settings may need the privileges of the login role.
 * A time zone from the client's login is included for citus/settings.ts, and the time limits wherever
 * they come from, since the gtm's configuration counts for the whole session.
 */
const readSession = (custom: Iterable<string>): string => `
select pg_catalog.current_setting('array_nulls'), pg_catalog.to_json(pg_catalog.current_schemas(false)), pg_catalog.pgxc_temporary(),
  pg_catalog.current_setting('default_transaction_isolation'), pg_catalog.current_setting('default_transaction_read_only'),
  pg_catalog.current_setting('extra_float_digits'), pg_catalog.current_setting('pgorbit.consistent_reads', true),
  pg_catalog.json_object_agg(name, setting)
from (
  select name, setting from pg_catalog.pg_settings where (source operator(pg_catalog.=) 'session'
      or source operator(pg_catalog.=) 'client' and name operator(pg_catalog.=) 'TimeZone'
      or name operator(pg_catalog.=) any ('{lock_timeout,${LIMITS.join()}}'))
    and name operator(pg_catalog.!~) '^transaction_(isolation|read_only|deferrable)'
  union all
  select name, pg_catalog.current_setting(name, true)
  from pg_catalog.unnest(array[${[...custom, 'session_authorization', 'role'].map(quoteLiteral).join(', ')}]) as name
  where 'NO_SHOW_ALL' operator(pg_catalog.=) any (pg_catalog.pg_settings_get_flags(name))
) as settings where setting is not null`;

const valuesOf = (parameters: Request['parameters']): string[] =>
  parameters.map(({ value }) => value?.toString() ?? '');

export class SessionView {
  /** The setting pgorbit.consistent_reads, which matters only with Citus. */
  readsConsistently = false;
  /** The time limits in milliseconds that are set, or have been at some time. */
  readonly limits: Partial<Record<Limit, number>> = {};
  readonly #database: Database;
  readonly #transaction: Transaction;
  #path: SearchPath = { schemas: [], temporary: new Map() };
  readonly #limits: TimeLimits;
  readonly #customSettings = new SettingNames();
  /** Whether names of custom settings have been guessed since the last refresh(). */
  #hasGuesses = false;
  #hasArrayNulls = true;
  #usesUtf8 = true;
  #hasStandardStrings = true;
  #isStale = true;
  /** Whether the open transaction has changed session state that may revert when it ends. */
  #isProvisional = false;
  /** The definitions as the open transaction has changed them; null if it has changed none. */
  #uncommitted: Tables | null = null;
  #hasDefined = false;
  #hasRenamed = false;
  /** The database's definitions when the session was last read. */
  #shared: Tables | null = null;
  #analyst: Analyst | null = null;

  constructor(database: Database, transaction: Transaction, limits: TimeLimits) {
    this.#limits = limits;
    this.#database = database;
    this.#transaction = transaction;
  }

  get analyst(): Analyst {
    const own = this.#uncommitted;
    if (this.#analyst?.tables !== (own ?? this.#database.tables))
      this.#analyst =
        own === null ? this.#database.analyst(this.#path) : new Analyst(own, this.#path);
    return this.#analyst;
  }

  /** Whether refresh() has to be called before the next statement is analysed. */
  get isStale(): boolean {
    const { connections } = this.#transaction;
    return (
      this.#isStale ||
      (connections.hasLostGtm && connections.gtm !== null) ||
      this.#shared !== this.#database.tables ||
      this.hasPendingChanges
    );
  }

  /** Whether session state or definitions have changed, and no transaction is open. */
  get hasPendingChanges(): boolean {
    return this.#transaction.status === 'I' && (this.#isStale || this.#isProvisional);
  }

  /** Whether a setting may differ from what was last read. */
  get hasUnreadChanges(): boolean {
    return this.#isStale;
  }

  /** @throws ClientError if the coordinator would read a statement differently from PostgreSQL */
  checkReadable(text: string, usesDatanodes: boolean): void {
    if (!this.#usesUtf8 && (usesDatanodes || text.includes('\uFFFD')))
      throw notSupported('a sharded cluster supports only the client encoding UTF8');
    if (!this.#hasStandardStrings && usesDatanodes && text.includes('\\'))
      throw notSupported('standard_conforming_strings = off is not supported in a sharded cluster');
    // Rows travel between nodes as arrays.
    if (!this.#hasArrayNulls && usesDatanodes)
      throw notSupported('array_nulls = off is not supported in a sharded cluster');
  }

  /** Whether refresh() may find further settings that a statement needs on the datanodes. */
  mayLackSettings({ text, parameters }: Request): boolean {
    const names = this.#customSettings;
    if (!names.areComputed || this.#transaction.status === 'E') return false;
    if (names.guess(text, valuesOf(parameters), this.analyst.tables)) this.#hasGuesses = true;
    return this.#hasGuesses;
  }

  /** @param code text that contains the names of the custom settings that may have changed */
  changed(code = '', parameters: Request['parameters'] = []): void {
    this.#customSettings.changed(code, valuesOf(parameters));
    this.#isStale = true;
    this.#isProvisional ||= this.#transaction.status !== 'I';
  }

  /** To be called after ROLLBACK TO SAVEPOINT. */
  rolledBack(): void {
    this.#isStale ||= this.#isProvisional;
  }

  /** Has all coordinators read the definitions again when the transaction has ended. */
  announceAtEnd(renames: boolean): void {
    this.#hasDefined = true;
    this.#hasRenamed ||= renames;
    this.changed();
  }

  /** Like announceAtEnd(), but the transaction's own statements are analysed with its changes. */
  async definitionsChanged({ renames, isLast }: DefinitionChange): Promise<void> {
    this.#uncommitted ??= this.#database.tables;
    this.announceAtEnd(renames);
    if (!isLast) await this.refresh();
  }

  /** Returns the version of the map of row locations that the session reports to datanodes. */
  #mapOf({ map }: Tables): string {
    const transaction = this.#transaction;
    const former = transaction.state.settings[MAP_SETTING];
    if (transaction.status === 'I' || former === String(map)) return String(map);
    this.#isProvisional = true;
    // Snapshots from before a move do not match the new map, so they keep the old version.
    return String(transaction.snapshotMap ?? map);
  }

  async refresh(): Promise<void> {
    const transaction = this.#transaction;
    const { backend: gtm } = await transaction.reach(GTM);
    await this.#database.ready();
    if (transaction.status === 'I') {
      if (this.#hasDefined) await this.#database.announce(this.#hasRenamed);
      this.#uncommitted = null;
      this.#isProvisional = this.#hasDefined = this.#hasRenamed = false;
    }
    const shared = this.#database.tables;
    if (this.#uncommitted !== null)
      this.#uncommitted = await this.#database.readIn(
        gtm,
        this.#hasRenamed ? null : this.#uncommitted,
      );
    const { names } = this.#customSettings;
    const [[nulls, schemas, temporary, isolation, readOnly, digits, consistent, json] = []] =
      await gtm.run(readSession(names));
    const settings = JSON.parse(json!) as Record<string, string>;
    for (const name of names) if (!(name in settings)) names.delete(name);
    for (const name of LIMITS.filter((one) => one in settings)) {
      if (settings[name] !== '0' || name in this.limits) this.limits[name] = Number(settings[name]);
      settings[name] = '0';
    }
    this.#limits.use(this.limits);
    settings[MAP_SETTING] = this.#mapOf(this.#uncommitted ?? shared);
    transaction.useSession(settings, `${isolation} ${readOnly === 'on' ? 'read only' : ''}`);
    this.#path = {
      schemas: JSON.parse(schemas!) as string[],
      temporary: new Map(Object.entries(JSON.parse(temporary ?? '{}') as Record<string, null>)),
    };
    const style = { dateStyle: gtm.parameters.get('DateStyle')!, floatDigits: Number(digits) };
    transaction.inexactStyle = isExact(style) ? null : style;
    this.#hasArrayNulls = nulls === 'on';
    this.#hasStandardStrings = gtm.parameters.get('standard_conforming_strings') === 'on';
    this.#usesUtf8 = /^(?:UTF8|UNICODE|SQL_ASCII)$/.test(gtm.parameters.get('client_encoding')!);
    this.readsConsistently = !isOff(consistent || 'off');
    this.#analyst = null;
    this.#shared = shared;
    this.#isStale = this.#hasGuesses = false;
  }
}
