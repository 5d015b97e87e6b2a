/**
 * What a session sees: its settings, its search path and the definitions of tables. The session's
 * connection to the gtm is the authority for all of them. They are read from there again after each
 * statement that may have changed them.
 */
import type { Backend } from '../../router/servers/backend.ts';
import { isOff } from '../../engine/settings.ts';
import {
  assigning,
  SETTINGS,
  settingsIn,
  withSettings,
} from '../../router/session/session-state.ts';
import type { Findings } from '../../router/sql/code-words.ts';
import { forgetStoredCode } from '../../router/sql/stored-code.ts';
import type { Traits } from '../../router/sql/traits.ts';
import type { Changes } from './datanode-settings.ts';
import { isPlain } from './plain-statements.ts';
import { Analyst, type Analysis } from '../plan/analysis.ts';
import { widened, type Extent } from '../catalog/extent.ts';
import type { Unread } from '../catalog/unread.ts';
import type { Database } from '../catalog/database.ts';
import { isExact } from '../execute/exact-text.ts';
import { GTM, notSupported } from '../nodes.ts';
import type { SearchPath, Tables } from '../catalog/tables.ts';
import type { Transaction } from '../commit/transaction.ts';
import type { Request } from './request.ts';
import { isRead, SettingNames } from './setting-names.ts';
import { LIMITS, type Limit, type TimeLimits } from './time-limits.ts';
import { MAP_SETTING } from '../catalog/datanode.sql.ts';

/**
 * The time zone and `fromLogin` are included for citus/settings.ts if the client's login has set them. So are
 * the time limits wherever they come from, since the gtm's configuration counts for the whole session.
 */
const also = (fromLogin: readonly string[]): string => `
  source operator(pg_catalog.=) 'client' and name operator(pg_catalog.=) any ('{${['TimeZone', ...fromLogin].join()}}')
  or name operator(pg_catalog.=) any ('{lock_timeout,${LIMITS.join()}}')`;

const readSession = (
  custom: Iterable<string>,
  fromLogin: readonly string[],
): string => `${withSettings([...custom, 'session_authorization'], also(fromLogin))}
select pg_catalog.current_setting('array_nulls'), pg_catalog.to_json(pg_catalog.current_schemas(false)), pg_catalog.pgxc_temporary(),
  pg_catalog.current_setting('default_transaction_isolation'), pg_catalog.current_setting('default_transaction_read_only'),
  pg_catalog.current_setting('extra_float_digits'), pg_catalog.current_setting('pgorbit.consistent_reads', true),
  pg_catalog.current_setting('client_min_messages'), exists (select from pg_catalog.pg_listening_channels()),
  ${SETTINGS}`;

const plain = new WeakMap<Analysis, boolean>();
/** The definitions that the cache of stored code is known to be no older than. */
const seen = new WeakSet<Tables>();

const valuesOf = (parameters: Request['parameters']): string[] =>
  parameters.map(({ value }) => value?.toString() ?? '');

const runsPostponed = ({ borrowsRows, prepared }: Traits): boolean =>
  borrowsRows || prepared.length > 0;

const merged = (all: readonly Findings[]): Findings => ({
  ...all[0]!,
  customSettings: [...new Set(all.flatMap(({ customSettings }) => customSettings))],
  hidesSettings: all.some(({ hidesSettings }) => hidesSettings),
});

export class SessionView {
  /** The setting pgorbit.consistent_reads, which matters only with Citus; null if it is not set. */
  readsConsistently: boolean | null = null;
  /** Further settings that count as the session's if its login has set them. */
  loginSettings: readonly string[] = [];
  /** Whether the session listens for notifications. */
  isListening = false;
  /** Whether client_min_messages lets notices through. */
  showsNotices = true;
  /** Whether a rollback may have changed a setting, of which the client has not been told yet. */
  mayHaveReverted = false;
  /** The time limits in milliseconds that are set, or have been at some time. */
  readonly limits: Partial<Record<Limit, number>> = {};
  readonly #database: Database;
  readonly #transaction: Transaction;
  #path: SearchPath = { schemas: [], temporary: new Map() };
  readonly #limits: TimeLimits;
  readonly #customSettings = new SettingNames();
  /** Whether names of custom settings have been guessed since the last refresh(). */
  #hasGuesses = false;
  /** What the session's cursors and the statements of PREPARE may change when they run. */
  #postponed: Findings | null = null;
  #hasArrayNulls = true;
  #usesUtf8 = true;
  #hasStandardStrings = true;
  #isStale = true;
  /** Whether the open transaction has changed session state that may revert when it ends. */
  #isProvisional = false;
  /** The definitions as the open transaction has changed them; null if it has changed none. */
  #uncommitted: Tables | null = null;
  /** What the open transaction has defined, and the part of it that `#uncommitted` lacks. */
  #defined: Extent | null = null;
  #lacking: Extent | null = null;
  /** The definitions `of`, with code that only this session has read, perhaps within a transaction. */
  #completed: { of: Tables; tables: Tables; isProvisional: boolean } | null = null;
  /** The database's definitions when the session was last read. */
  #shared: Tables | null = null;
  #analyst: Analyst | null = null;

  constructor(database: Database, transaction: Transaction, limits: TimeLimits) {
    this.#limits = limits;
    this.#database = database;
    this.#transaction = transaction;
  }

  get analyst(): Analyst {
    let own = this.#uncommitted;
    if (this.#completed !== null) {
      const { of, tables, isProvisional } = this.#completed;
      const hasEnded = isProvisional && this.#transaction.status === 'I';
      if (of !== (own ?? this.#database.tables) || hasEnded) this.#completed = null;
      else own = tables;
    }
    if (this.#analyst?.tables !== (own ?? this.#database.tables))
      this.#analyst =
        own === null ? this.#database.analyst(this.#path) : new Analyst(own, this.#path);
    return this.#analyst;
  }

  /** The committed definitions on which those of `analyst` are based. */
  get committed(): Tables {
    return this.#uncommitted === null ? this.#database.tables : this.#shared!;
  }

  /** As in Database, but the client can cancel it. */
  acceptInvalidations(): Promise<void> | undefined {
    const { gtm, interrupts } = this.#transaction.connections;
    const reading = this.#database.acceptInvalidations(gtm !== null);
    return reading && interrupts.during(reading);
  }

  /** Like acceptInvalidations(), for a statement that has its locks. It does not rely on having heard of all DDL. */
  confirmDefinitions(): Promise<void> | undefined {
    const transaction = this.#transaction;
    const hearing = this.#database.contact.confirm(() => transaction.usedNodes);
    if (hearing === undefined) return this.acceptInvalidations();
    const { interrupts } = transaction.connections;
    return interrupts.during(hearing).then(() => this.acceptInvalidations());
  }

  /** To be called before a commit. Returns undefined if the transaction has defined nothing. */
  announceCommit(): Promise<void> | undefined {
    const defined = this.#defined;
    // Without scopes, reading definitions can wait for locks, so no statement may depend on it.
    if (defined === null || !this.#transaction.has(GTM) || !this.#database.hasScopes)
      return undefined;
    return this.#transaction.reach(GTM).then(async ({ backend }) => {
      await this.#database.announce(defined, backend);
      await this.#database.announceTo(this.#transaction.writtenDatanodes);
    });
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
  }

  /** @throws ClientError if a server might not read the text of a prepared statement as it did at first */
  checkPrepared(text: string): void {
    if (!this.#usesUtf8 && /\P{ASCII}/u.test(text)) this.checkReadable(text, true);
  }

  /** @throws ClientError if rows cannot travel between nodes, which they do as arrays */
  checkArrays(): void {
    if (!this.#hasArrayNulls)
      throw notSupported('array_nulls = off is not supported in a statement for several nodes');
  }

  /** Whether refresh() may find further settings that a statement needs on the datanodes. */
  mayLackSettings({ text, parameters }: Request): boolean {
    const names = this.#customSettings;
    if (!names.areComputed || this.#transaction.status === 'E') return false;
    if (names.guess(text, valuesOf(parameters), this.analyst.tables)) this.#hasGuesses = true;
    return this.#hasGuesses;
  }

  /** Whether a statement has to run within watching(). */
  mayChange(traits: Traits, analysis: Analysis): boolean {
    if (traits.sets || (this.#postponed !== null && runsPostponed(traits))) return true;
    return !this.#isPlain(traits, analysis);
  }

  #isPlain(traits: Traits, analysis: Analysis): boolean {
    // With Citus, the analysis does not know what the open transaction has defined.
    if (this.#defined !== null && this.#uncommitted === null && !traits.defines) return false;
    let found = plain.get(analysis);
    if (found === undefined) plain.set(analysis, (found = isPlain(traits, analysis, this.analyst)));
    return found;
  }

  /**
   * Runs a statement, and asks the servers for the settings if it can have changed them.
   * @param run is told whether a change that outlasts the transaction is likely
   */
  async watching(
    request: Request,
    traits: Traits,
    analysis: Analysis,
    run: (outlastsTransaction: boolean) => Promise<Buffer>,
  ): Promise<Buffer> {
    const found = await this.#findings(traits, analysis);
    if (found.length === 0) return run(false);
    const transaction = this.#transaction;
    const { datanodeSettings } = transaction.connections;
    const names = this.#customSettings;
    const values = valuesOf(request.parameters);
    const note = (): void => {
      names.changed(request.text, values, found);
      this.changed();
    };
    note();
    if (traits.discards) names.discarded();
    // DDL runs on the gtm, too.
    if (/^(?:routed|planned|execute)$/.test(analysis.kind)) {
      this.mayLackSettings(request);
      datanodeSettings.watch(names.names, (name) => isRead(name, this.analyst.tables));
    }
    if (traits.relations.length > 0) names.mayComeFromRows(found);
    else names.mayBeUnknown(request.text, values, found, traits);
    if (transaction.status !== 'I' && analysis.kind !== 'define')
      transaction.beforeTriggers = () => this.#prepareTriggers();
    const end = await run(
      traits.leavesState || found.some((one) => 'showsChange' in one && one.showsChange),
    )
      .catch((error: unknown) => {
        datanodeSettings.unwatch();
        throw error;
      })
      .finally(note);
    const used = datanodeSettings.unwatch();
    if (transaction.status === 'T') await this.#adopt(await datanodeSettings.afterStatement(used));
    return end;
  }

  /** Deferred triggers get the settings that have changed since their statements. */
  async #prepareTriggers(): Promise<void> {
    const transaction = this.#transaction;
    const written = transaction.writtenDatanodes;
    if (written.length === 0 || !this.analyst.tables.hasDeferredTriggers) return;
    if (this.isStale) await this.refresh();
    for (const { node } of written) await transaction.reach(node);
  }

  /** @throws ClientError if a statement for datanodes may read a setting that they lack */
  checkSettings({ text, sample, parameters }: Request): void {
    this.#customSettings.checkReads(sample ?? text, () => valuesOf(parameters), this.analyst);
  }

  /** Empty if the statement cannot change a setting. */
  async #findings(traits: Traits, analysis: Analysis): Promise<Findings[]> {
    const found: Findings[] = traits.sets ? [traits] : [];
    // A statement such as LOCK runs no code, and must not get a snapshot from the lookup.
    if (!traits.takesNoSnapshot && !this.#isPlain(traits, analysis)) {
      const effects = await this.#effectsOf(traits, analysis);
      if (effects !== null) found.push(effects, traits);
    }
    const earlier = this.#postponed;
    if (traits.postpones && found.length > 0)
      this.#postponed = merged([...found, earlier ?? traits]);
    return earlier !== null && runsPostponed(traits) ? [...found, earlier] : found;
  }

  /** Null if the statement's stored code leaves nothing in the session. */
  async #effectsOf(traits: Traits, analysis: Analysis): Promise<Findings | null> {
    const transaction = this.#transaction;
    const { tables } = this.#database;
    if (!seen.has(tables)) forgetStoredCode();
    seen.add(tables);
    const { backend: gtm } = await transaction.reach(GTM);
    const effects = await transaction.connections.effectsOf(traits, gtm);
    if (effects.leavesState) return effects;
    // An analysis lasts as long as its definitions, and this one then needs no gtm any more.
    if (analysis.kind === 'routed') plain.set(analysis, true);
    return null;
  }

  async #adopt(changes: Changes): Promise<void> {
    if (changes.size === 0) return;
    const transaction = this.#transaction;
    const isLocal = transaction.status !== 'I';
    const { backend: gtm } = await transaction.on(GTM);
    if (!isLocal) transaction.connections.assigned([...changes.keys()]);
    await gtm.run(assigning(changes, isLocal));
    for (const name of changes.keys()) if (name.includes('.')) this.#customSettings.names.add(name);
  }

  /** To be called after a statement that may have changed settings or temporary relations. */
  changed(): void {
    this.#isStale = true;
    this.#isProvisional ||= this.#transaction.status !== 'I';
  }

  /** To be called after ROLLBACK TO SAVEPOINT. */
  rolledBack(): void {
    this.#isStale ||= this.#isProvisional;
    this.mayHaveReverted ||= this.#isProvisional;
    this.#lacking = this.#defined;
  }

  /** Has all coordinators read the definitions again when the transaction has ended. */
  announceAtEnd(extent: Extent): void {
    this.#defined = widened(this.#defined, extent);
    this.changed();
  }

  /** Like announceAtEnd(), but the transaction's own statements are analysed with its changes (catchUp()). */
  async definitionsChanged(extent: Extent, isLast: boolean): Promise<void> {
    this.#uncommitted ??= this.#database.tables;
    this.#lacking = widened(this.#lacking, extent);
    this.#defined = widened(this.#defined, extent);
    // A statement that has a scope changes neither settings nor the schemas of the search path.
    if (extent.scope !== null && this.#transaction.status === 'T') this.#isProvisional = true;
    else {
      this.changed();
      if (!isLast) await this.refresh();
    }
  }

  /** Whether catchUp() has to precede a statement that uses the definitions of tables. */
  get lacksDefinitions(): boolean {
    return this.#uncommitted !== null && this.#lacking !== null;
  }

  /** Reads what the open transaction has defined, and what others have committed. */
  async catchUp(): Promise<void> {
    await this.acceptInvalidations();
    if (this.#shared !== this.#database.tables) return this.refresh();
    const map = this.#uncommitted?.map;
    await this.#readUncommitted((await this.#transaction.reach(GTM)).backend);
    if (this.#uncommitted?.map !== map) await this.refresh();
  }

  async #readUncommitted(gtm: Backend): Promise<void> {
    if (this.#uncommitted === null || this.#lacking === null) return;
    this.#uncommitted = await this.#database.readIn(gtm, this.#uncommitted, this.#lacking);
    this.#lacking = null;
  }

  /**
   * Reads code that a statement needs, and waits for locks as the statement would. The coordinator's
   * own connection may never get them, for example if this session holds them.
   */
  async read(unread: Unread): Promise<void> {
    const { backend: gtm } = await this.#transaction.reach(GTM);
    const deparse = `select pg_catalog.pgxc_deparse('pg_catalog.${unread.catalog}', ${unread.oid})`;
    // This only waits. Its result is the code from before the wait.
    await gtm.run(deparse);
    // Each reload would drop what the session has read for the same statement.
    if (this.#completed === null) await this.#database.reload();
    if (this.isStale) await this.refresh();
    if (!this.analyst.tables.lacks(unread)) return;
    const [[code = null] = []] = await (await this.#transaction.reach(GTM)).backend.run(deparse);
    this.#completed = {
      tables: this.analyst.tables.withCode(unread, code),
      of: this.#uncommitted ?? this.#database.tables,
      isProvisional: this.#transaction.status !== 'I',
    };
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
    const { datanodeSettings } = transaction.connections;
    await this.#database.ready();
    if (transaction.status === 'I') {
      if (this.#defined !== null) await this.#database.announce(this.#defined);
      this.#uncommitted = this.#defined = this.#lacking = null;
      this.#isProvisional = false;
      this.#customSettings.transactionEnded();
      await this.#adopt(await datanodeSettings.afterTransaction());
    }
    const shared = this.#database.tables;
    if (this.#uncommitted !== null && shared !== this.#shared)
      [this.#uncommitted, this.#lacking] = [shared, this.#defined];
    await this.#readUncommitted(gtm);
    const { names } = this.#customSettings;
    const [row = []] = await gtm.run(readSession(names, this.loginSettings));
    const [
      nulls,
      schemas,
      temporary,
      isolation,
      readOnly,
      digits,
      consistent,
      level,
      listens,
      json,
    ] = row;
    const settings = settingsIn(json!, names);
    datanodeSettings.compareWith(settings);
    // A deferred trigger may yet set one.
    if (transaction.status === 'I' || this.#hasGuesses)
      for (const name of names) if (!(name in settings)) names.delete(name);
    // Only the gtm has the session's temporary tables, and a datanode may refuse a new value.
    delete settings['temp_buffers'];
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
    this.readsConsistently = consistent ? !isOff(consistent) : null;
    this.isListening = listens === 't';
    this.showsNotices = level !== 'warning' && level !== 'error';
    this.#analyst = null;
    this.#shared = shared;
    this.#isStale = this.#hasGuesses = false;
  }
}
