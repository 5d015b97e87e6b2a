/**
 * One member on its host: its folder, its postmaster and the connections to it. The steps in steps/
 * use this class. next-step.ts decides which step comes next, and runner.ts runs the loop.
 */
import type { Account } from '../../system/account.ts';
import { allEnded } from '../../system/all-ended.ts';
import type {
  Configuration,
  DataDirectory,
  DataLook,
  Expected,
} from '../../engine/data-directory.ts';
import type { Engine } from '../../engine/find.ts';
import type { Postmaster } from '../../engine/postmaster.ts';
import { superuserSettings, whyUnanswered } from '../../engine/sql.ts';
import { errnoOf, ifMissing, PgorbitError, type ErrorReport } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { LastResult, same } from '../../system/same.ts';
import type { EventDraft } from '../../system/event.ts';
import type { Log } from '../../system/log.ts';
import { refuseFenced } from '../../volume/fencemark.ts';
import type { Marker } from '../../volume/marker.ts';
import type { Volume } from '../../volume/volume.ts';
import { withSettings } from '../../engine/accounts.ts';
import type { Machine } from '../machine.ts';
import type { PostgresClient } from './client.ts';
import { ownCredentials, type MemberTls } from './credentials.ts';
import { mayKeepWriting, mayWrite, mustStop, refuseOutdated, refuseUnleased } from './may-write.ts';
import { awaitClients } from './steps/drain.ts';
import { FAST_STOP_MS, stopFast } from './steps/stop-fast.ts';
import type { Facts } from './next-step.ts';
import type { Observation } from './observe.ts';
import { holdingOf, type Holding, type Place } from './place.ts';
import { ProblemList } from './problem-list.ts';
import { ownAccess, ownSettings } from './own-files.ts';
import { isAstray, processKey, type RefusedSettings, type Runtime } from './runtime.ts';
import { OwnAccounts } from './own-accounts.ts';
import { SettingsInForce } from './settings-in-force.ts';
import { ServerLog } from './server-log.ts';
import { sameSlots } from './slots.ts';
import { asides } from './steps/clear.ts';
import { howItStopped } from './stopped.ts';
import { ownTablespaces, placeTablespaces } from './tablespaces.ts';
import type { Endpoint, Goal, MemberRecord, TimelineFork } from '../../model/record.ts';
import type { GroupSpec, SecretsDocument } from '../../model/spec.ts';

export interface MemberEnvironment {
  machine: Machine;
  /** The operating-system account that owns the member's data and runs its server. */
  account: Account;
  /** The volume that contains the member's folder. */
  volume: Volume;
  secrets: SecretsDocument;
  log: Log;
  tell: (event: EventDraft) => void;
  /**
   * Whether the agent holds the lease: the leading agent has accepted one of its recent reports, so
   * no other member can have been promoted.
   */
  leased: () => boolean;
  /**
   * Whether the agent started less than one lease duration ago and no leading agent has accepted a
   * report from it yet.
   */
  justStarted: () => boolean;
  /** Whether the agent knows that the other site has become the primary site. */
  superseded: () => boolean;
  /**
   * Whether the agent has the current documents of the cluster, not only those that it had stored
   * before it was restarted.
   */
  current: () => boolean;
  /** Makes the member's loop start its next round at once. */
  wake: () => void;
  /** Publishes the report if it has changed, without gathering the facts again. */
  progressed: () => void;
}

/** What the group's record and the manifest currently require of this member. */
export interface Orders {
  goal: Goal;
  term: number;
  record: MemberRecord;
  spec: GroupSpec;
  systemIdentifier: string | null;
  /**
   * The PostgreSQL installation that the manifest asks for. A running server keeps the one that it
   * was started with.
   */
  engine: Engine;
  /** The addresses of the group's members and agents. */
  addresses: string[];
  /** Omitted if connections are not encrypted. */
  tls?: MemberTls;
  /**
   * Present if the member creates its group as a copy of a gtm: the gtm's primary, or null while
   * there is none.
   */
  origin?: Pick<MemberRecord, 'name' | 'address' | 'port'> | null;
  /**
   * Present while the member is being detached: the agents of this cluster no longer decide whether
   * it may accept writes.
   */
  leaves?: true;
}

/** SQLSTATE invalid_password ("PostgreSQL Error Codes"). */
const WRONG_PASSWORD = '28P01';

export class Member {
  readonly place: Place;
  readonly environment: MemberEnvironment;
  readonly data: DataDirectory;
  /** Whether the last server exited unexpectedly during recovery. */
  endedInRecovery = false;
  /** True while the remaining processes of a primary are killed after its postmaster has crashed. */
  crashed = false;
  readonly log: ServerLog;
  orders: Orders;
  postmaster: Postmaster | null = null;
  observation: Observation | null = null;
  /** Why the running server does not answer the agent; null if it does, or is only starting. */
  unanswered: ErrorReport | null = null;
  /** The settings of the running server, as they were read last. */
  readonly settings: SettingsInForce;
  readonly problems: ProblemList;
  step: string | null = null;
  stopping = false;
  /** The value of checkpointKey() at the last checkpoint. */
  checkpointedFor: string | null = null;
  /** The incarnation for which a rewind failed. The member then gets a new copy of the data. */
  rewindFailedFor = 0;
  /**
   * Whether the member's files have been removed, or never existed. Data that appear in its folder
   * afterwards belong to a new member of the same name, of which this host has not been informed
   * yet.
   */
  removed = false;
  /** The timeline history of a running primary. */
  history: { timeline: number; begins: TimelineFork[] } | null = null;
  #sql: PostgresClient | null = null;
  #sqlFor = '';
  #lastLook: DataLook | null = null;
  /** The port of the running server, which is part of the name of its Unix socket. */
  #listening: number | null = null;
  #configuredAs: string | null = null;
  /**
   * The text of pgorbit.conf that this agent has written for the running server, or null if it has
   * written none.
   */
  #written: string | null = null;
  /**
   * The path of the home folder as seen by PostgreSQL's user. It is determined again each time the
   * configuration is written.
   */
  #reached: string | null = null;
  /** The credentials that this agent has written last. */
  #credentials: object | null = null;
  /**
   * The value of `MemberRecord.reloads` at the last reload or start by this agent; -1 if there was
   * none.
   */
  #reloadedFor = -1;
  /**
   * Which password the server accepts from the agent. 0 is the current one, n is entry n
   * - 1 of `secrets.former`.
   */
  #passwordsBack = 0;
  /** Whether the agent connects to the server's address, because its Unix socket is missing. */
  #byAddress = false;
  /** The last results of #configuration(). */
  readonly #access = new LastResult<{ hba: string; ident: string; text: string }>();
  readonly #rendered = new LastResult<{ files: Configuration; text: string }>();
  /** The process ID of the postmaster that was watched last. */
  #lastPid: number | null = null;
  /** Whether guardTablespaces() has been called since the server began to accept writes. */
  #mayCreateTablespaces = false;
  readonly accounts: OwnAccounts;
  /** Whether no process of the last postmaster is left. */
  #swept = false;

  constructor(place: Place, environment: MemberEnvironment, orders: Orders) {
    this.place = place;
    this.environment = environment;
    this.data = environment.machine.openData(environment.account, place.dataDir);
    this.settings = new SettingsInForce(environment, place.homeDir);
    this.log = new ServerLog(environment.machine, place.logFile);
    this.orders = orders;
    this.accounts = new OwnAccounts(environment.machine.clock);
    this.problems = new ProblemList(
      () => this.connect(this.#socket(), 'postgres', environment.secrets.monitor, true),
      environment.machine.clock,
      environment.wake,
    );
  }

  nowDoing(step: string | null): void {
    this.step = step;
    this.environment.progressed();
  }

  tell(event: EventDraft): void {
    this.environment.tell({ group: this.place.group, member: this.place.member, ...event });
  }

  get #machine(): Machine {
    return this.environment.machine;
  }

  /** The time of a monotonic clock, in ms. */
  now(): number {
    return this.#machine.clock.now();
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return sleep(ms, signal, this.#machine.clock);
  }

  // ------------------------------------------------------------------ observing

  /** The contents of the member's folder. */
  holding(): Promise<Holding> {
    return holdingOf(this.place, this.#machine);
  }

  /** Takes over a postmaster that an earlier agent left running. */
  async adopt(): Promise<void> {
    if (this.postmaster !== null) return;
    const { pidFile: file } = await this.lookAtData();
    const { account } = this.environment;
    const found = this.#machine.findPostmaster(this.place.dataDir, file?.pid ?? null, account.user);
    if (found === null) return;
    this.#listening = file?.port ?? null;
    this.#watch(found);
  }

  async facts(): Promise<Facts & { systemIdentifier: string | null }> {
    const { place } = this;
    const machine = this.#machine;
    if (['primary', 'follow'].includes(this.orders.goal.kind)) this.checkpointedFor = null;
    this.removed &&= this.orders.goal.kind === 'remove';
    const holding: Holding = this.removed ? { kind: 'nothing' } : await this.holding();
    const there = holding.kind !== 'nothing';
    if (there && this.postmaster === null) await this.adopt();
    // Reuse what adopt() read from the data directory, unless server processes may still be left.
    const looked = there && this.postmaster === null && this.#swept ? this.#lastLook : null;
    if (!this.removed && this.postmaster === null) await this.#sweep();
    const whole = holding.kind === 'data' && holding.marker.incarnation > 0 ? holding.marker : null;
    const { postmaster } = this;
    const [process, runtime, promise, fencedTerm, data, asked, space] = await allEnded([
      whole !== null && mustStop(this) ? 'ready' : this.observe(),
      machine.readRuntime(place.homeDir),
      machine.readPromise(place.homeDir),
      there ? machine.readFenced(place.dir) : null,
      there ? (looked ?? this.lookAtData()) : null,
      postmaster === null ? null : machine.readPromotionAsked(place.homeDir),
      postmaster === null ? null : machine.readSpace(place.dir).catch(ifMissing(null)),
    ]);
    // The server exited while the facts were being gathered, so some of them may be outdated.
    if (this.postmaster !== postmaster) return this.facts();
    const { goal } = this.orders;
    const observation = this.observation;
    const primary = observation?.inRecovery === false;
    // Cache the history only on a primary: a later promotion may reuse the timeline number.
    if (!primary) this.history = null;
    else if (this.history?.timeline !== observation.timeline)
      this.history = {
        timeline: observation.timeline,
        begins: await this.data.history(observation.timeline),
      };
    const stopped =
      process === 'none' && whole !== null && data !== null
        ? await howItStopped(this.data, data.control, goal.kind === 'stop', this.environment.log)
        : null;
    const configured = process === 'ready' && data !== null && (await this.isConfiguredFor(goal));
    const { secrets } = this.environment;
    // Skip the check of the accounts if it would delay a shutdown or the report of a promotion.
    if (!primary || goal.kind === 'promote' || mustStop(this)) this.accounts.forget();
    else if (await this.accounts.look(this.sql(), secrets))
      this.tell({
        level: 'warning',
        kind: 'accounts-restored',
        message: `${place.member}: somebody has changed pgorbit's accounts or their access to the database postgres; pgorbit restores them`,
      });
    this.#lookForProblems(data, runtime, space?.free ?? null);
    const aside =
      goal.kind === 'remove' && !this.removed && (await asides(place, machine)).length > 0;
    this.removed ||=
      goal.kind === 'remove' && holding.kind === 'nothing' && !aside && process === 'none';
    return {
      data:
        whole === null
          ? null
          : {
              incarnation: whole.incarnation,
              term: whole.term,
              standbySignal: data?.standbySignal ?? false,
              cleanStop: stopped?.clean ?? null,
            },
      stoppedAt: stopped?.end ?? null,
      debris: there && whole === null,
      aside,
      fencedTerm,
      process,
      inRecovery: observation?.inRecovery ?? null,
      startedFor:
        whole !== null && runtime.incarnation === whole.incarnation ? runtime.restarts : 0,
      configured,
      accounts:
        this.accounts.areSetFor(secrets) &&
        withSettings(secrets, this.settings.value?.sessionSettings ?? []).length === 0,
      slots:
        observation !== null &&
        sameSlots(
          observation.slots,
          goal.kind === 'primary' || goal.kind === 'follow' ? (goal.slots ?? []) : [],
        ),
      sessions: observation?.sessions ?? null,
      checkpointed: this.checkpointedFor === this.checkpointKey(),
      promisedTerm: promise.term,
      promised: promise.position === null ? null : { term: promise.term, ...promise.position },
      current: this.environment.current(),
      leased: mayWrite(this),
      mayKeepWriting: mayKeepWriting(this),
      promotionAsked: this.postmaster !== null && asked === processKey(this.postmaster.id),
      rewindFailed: this.rewindFailedFor === this.orders.record.incarnation,
      astray: isAstray(
        runtime,
        this.orders.record,
        this.postmaster === null && whole ? data : null,
      ),
      systemIdentifier: observation?.systemIdentifier ?? null,
    };
  }

  /** Identifies the requested checkpoint, so that a second switchover runs another one. */
  checkpointKey(): string {
    return `${this.orders.term}:${this.orders.record.restarts}`;
  }

  /**
   * Kills the processes that a postmaster has left behind. A backend that is executing a statement
   * notices the exit of its postmaster only when it waits for something, and writes until then. The
   * member counts as running until all of these processes have exited.
   */
  async #sweep(): Promise<void> {
    if (this.#swept) return;
    const { dataDir, cgroupOf, member } = this.place;
    const control = this.#lastLook?.control ?? {};
    this.crashed = this.pid !== null && 'state' in control && control.state === 'in production';
    if (this.crashed) this.environment.progressed();
    const { killed } = await this.#machine.fence(dataDir, cgroupOf(member)).finally(() => {
      this.crashed = false;
    });
    this.#swept = true;
    if (killed > 0)
      this.environment.log.info(
        { killed },
        'killed the processes that remained after the postmaster exited',
      );
  }

  /**
   * The process ID of the postmaster. After the postmaster has exited, its ID is returned until no
   * other process of the server is left.
   */
  get pid(): number | null {
    return this.postmaster?.id.pid ?? (this.#swept ? null : this.#lastPid);
  }

  /** Asks the server about its state, and keeps the answer in `observation`. */
  async observe(): Promise<Facts['process']> {
    if (this.postmaster === null) {
      this.observation = null;
      return 'none';
    }
    if (this.stopping) return 'stopping';
    try {
      const seen = await this.sql().observe();
      // Under other goals the settings are not read, so that a promotion does not wait for the
      // query.
      const { kind } = this.orders.goal;
      if (kind === 'primary' || kind === 'follow')
        await this.settings.look(this.sql(), this.environment.secrets.superuser, seen.loadedAt);
      if (!seen.inRecovery && !this.#mayCreateTablespaces) {
        await this.data.guardTablespaces();
        this.#mayCreateTablespaces = true;
      }
      await this.#lookForCrash(true);
      this.accounts.refusal = null;
      this.unanswered = null;
      this.observation = seen;
      return 'ready';
    } catch (error) {
      this.environment.log.debug({ err: error }, 'postgres does not answer yet');
      if (errnoOf(error) === WRONG_PASSWORD) this.#tryOtherPassword();
      // Somebody may have removed the socket, for example by cleaning up temporary folders.
      if (errnoOf(error) === 'ENOENT') this.#byAddress = !this.#byAddress;
      await this.accounts.regain(error, this.environment.secrets, (account, database) =>
        this.connect(this.#self(), database, account),
      );
      await this.#lookForCrash(false);
      this.unanswered = whyUnanswered(error);
      this.observation = null;
      return this.postmaster === null ? 'none' : 'starting';
    }
  }

  /** @param answers whether the server has just answered */
  async #lookForCrash(answers: boolean): Promise<void> {
    const crash = await this.log.crash(answers);
    if (crash !== null)
      this.tell({
        level: 'warning',
        kind: 'server-crashed',
        message: `${this.place.member}: ${crash}; PostgreSQL ends all sessions and recovers`,
      });
  }

  /**
   * Tries the next password. If passwords were changed while this server was down, or if the server
   * has not replayed the change yet, it still accepts a former password.
   */
  #tryOtherPassword(): void {
    const { former = [] } = this.environment.secrets;
    this.#passwordsBack = (this.#passwordsBack + 1) % (former.length + 1);
  }

  get #quorum(): boolean {
    return this.orders.spec.commit === 'quorum';
  }

  /** What the configuration files are compared with to find changes that pgorbit did not make. */
  get #expected(): Expected {
    return { written: this.#written, quorum: this.#quorum };
  }

  async lookAtData(): Promise<DataLook> {
    this.#lastLook = await this.data.look(this.#expected);
    return this.#lastLook;
  }

  /** Whether the running server has the goal's configuration, as of the last lookAtData(). */
  async isConfiguredFor(goal: Goal): Promise<boolean> {
    const data = this.#lastLook;
    return (
      this.#reloadedFor === this.orders.record.reloads &&
      data?.changes.length === 0 &&
      !this.settings.isHarmful(this.#quorum) &&
      this.#configuredAs ===
        (await this.#configuration(this.observation?.inRecovery ?? false, goal, data)).text
    );
  }

  /** Updates the list of problems, and reports an event when a problem begins and when it ends. */
  #lookForProblems(data: DataLook | null, { refused }: Runtime, free: number | null): void {
    const { observation } = this;
    const inForce = this.settings.value;
    if (this.postmaster === null) this.problems.forget();
    // A server that stops, or does not answer for a moment, keeps its problems.
    if (observation === null || inForce === null || this.stopping) return;
    const changes = this.problems.look(
      {
        member: this.place.member,
        quorum: this.#quorum,
        observation,
        inForce,
        free,
        refused,
        limits: data !== null && 'limits' in data.control ? data.control.limits : null,
      },
      this.#written,
    );
    for (const event of changes)
      this.tell({ ...event, message: `${this.place.member}: ${event.message}` });
  }

  /**
   * The agent's own connection to this member. It uses the Unix socket, whose folder no other user
   * can write to. Otherwise another process could take the port of a stopped member and receive the
   * agent's login. Connecting by Unix socket also takes half as long.
   */
  sql(): PostgresClient {
    const target = `${this.#port} ${this.#passwordsBack} ${this.#byAddress}`;
    if (this.#sql === null || this.#sqlFor !== target) {
      const old = this.#sql;
      if (old !== null) void old.close();
      this.#sql = this.connectToSelf();
      this.#sqlFor = target;
    }
    return this.#sql;
  }

  /** Opens another connection to this member. The caller closes it. */
  connectToSelf(database = 'postgres'): PostgresClient {
    const { agent, former } = this.environment.secrets;
    const password = former?.[this.#passwordsBack - 1]?.agent ?? agent.password;
    return this.connect(this.#self(), database, { ...agent, password });
  }

  #self(): Endpoint {
    return this.#byAddress
      ? { ...this.#socket(), address: this.orders.record.address }
      : this.#socket();
  }

  /** This member's Unix socket as an endpoint. The address is the socket's folder. */
  #socket(): Endpoint {
    const { member, socketDir } = this.place;
    return { member, address: socketDir, port: this.#port };
  }

  get #port(): number {
    return this.#listening ?? this.orders.record.port;
  }

  /**
   * Opens a connection to any member. The caller closes it.
   * @param account the agent's account if it is omitted
   * @param plain whether to omit the agent's session settings, like an ordinary client
   */
  connect(
    endpoint: Endpoint,
    database = 'postgres',
    account = this.environment.secrets.agent,
    plain = false,
  ): PostgresClient {
    return this.#machine.connect({
      host: endpoint.address,
      port: endpoint.port,
      ...account,
      database,
      settings: superuserSettings(this.orders.engine.major),
      remoteTls: this.orders.tls?.remote,
      plain,
    });
  }

  // ------------------------------------------------------------------ files

  marker(incarnation: number, term: number): Marker {
    const { clusterId, cluster, group, member } = this.place;
    return {
      format: 1,
      clusterId,
      cluster,
      group,
      member,
      incarnation,
      term,
      systemIdentifier: this.orders.systemIdentifier,
      madeAt: new Date().toISOString(),
    };
  }

  async writeMarker(incarnation: number, term: number): Promise<void> {
    await this.#machine.writeMarker(this.place.dir, this.marker(incarnation, term));
  }

  /** Records in the marker file that the data belong to this term. */
  async markTerm(term: number): Promise<void> {
    const holding = await this.holding();
    if (holding.kind !== 'data')
      throw new PgorbitError('internal', `${this.place.dir} has no marker to write a term into`);
    await this.#machine.writeMarker(this.place.dir, {
      ...holding.marker,
      term,
      systemIdentifier: this.orders.systemIdentifier ?? holding.marker.systemIdentifier,
    });
  }

  /** Creates standby.signal and writes a standby's configuration, for the next start. */
  async becomeStandby(): Promise<void> {
    await this.writeConfiguration(true, this.orders.goal, true);
  }

  /**
   * Writes pgorbit.conf, pg_hba.conf and the credentials as the goal and the manifest require.
   * @param signal true creates standby.signal, false removes it, null leaves it unchanged
   */
  async writeConfiguration(
    standby: boolean,
    goal: Goal = this.orders.goal,
    signal: boolean | null = null,
  ): Promise<string> {
    const { homeDir } = this.place;
    const { user } = this.environment.account;
    // An election waits for this configuration, so reuse what was recently read and written.
    const { kind } = this.orders.goal;
    const hurried = (kind === 'promise' || kind === 'promote') && this.postmaster !== null;
    const credentials = ownCredentials(this);
    const [data, reached] = await allEnded([
      (hurried ? this.#lastLook : null) ?? this.lookAtData(),
      (hurried ? this.#reached : null) ?? this.#machine.reach(homeDir, user),
      hurried && same(credentials, this.#credentials)
        ? null
        : this.#machine.writeCredentials(homeDir, credentials, user),
    ]);
    this.#reached = reached;
    this.#credentials = credentials;
    const { files, text } = await this.#configuration(standby, goal, data);
    // The data of a new standby may be a copy of another member's, including that member's
    // configuration.
    const expected = signal === true ? { ...this.#expected, written: null } : this.#expected;
    for (const change of await this.data.configure(files, expected, signal))
      this.tell({
        level: 'warning',
        kind: 'setting-put-back',
        message: `${this.place.member}: ${change}`,
      });
    this.#written = files.settings;
    return text;
  }

  /**
   * Writes the configuration and reloads the server.
   * @param goal the goal that determines the settings. A step may need a goal other than the one in
   * the orders.
   * @param first work that must finish before the server loads the configuration
   */
  async reload(goal: Goal = this.orders.goal, first?: Promise<void>): Promise<void> {
    const written = this.writeConfiguration(this.observation?.inRecovery ?? false, goal);
    const [text] = await allEnded([written, first]);
    await this.sql().reload();
    this.#configuredAs = text;
    this.#reloadedFor = this.orders.record.reloads;
    this.settings.reloaded();
  }

  /**
   * @returns the configuration files, and a text for detecting changes, which also includes the
   * credential files
   */
  async #configuration(
    standby: boolean,
    goal: Goal,
    { config, control }: DataLook,
  ): Promise<{ files: Configuration; text: string }> {
    const { environment, place, orders } = this;
    this.#reached ??= await this.#machine.reach(place.homeDir, environment.account.user);
    // These goals leave a running member as it is, including its settings.
    const keep = goal.kind === 'checkpoint' || goal.kind === 'drain' || goal.kind === 'stop';
    const kept = keep ? config : null;
    if (kept === null && standby && 'unreadable' in control)
      throw new PgorbitError('postgres-failed', control.unreadable);
    const limits = standby && 'limits' in control ? control.limits : null;
    const { spec, engine, addresses, tls } = orders;
    const from = [spec, engine, addresses, tls, environment.secrets];
    const access = this.#access.of(from, () => {
      const { hba, ident } = ownAccess(this);
      return { hba, ident, text: [hba, ident, JSON.stringify(ownCredentials(this))].join('\n') };
    });
    const home = this.#reached;
    return this.#rendered.of([kept, goal, home, limits, from], () => {
      const settings = kept ?? ownSettings(this, goal, home, limits);
      const { hba, ident, text } = access;
      return { files: { settings, hba, ident }, text: `${settings}\n${text}` };
    });
  }

  // ------------------------------------------------------------------ the process

  /** Prepares the folders outside the data directory. */
  async prepareHome(): Promise<void> {
    const { place, environment } = this;
    await this.#machine.makeHome(place, environment.account.user);
    await this.#machine.writeRestoreScript(place.homeDir);
  }

  /**
   * Starts the server. The order of the steps matters, because a new primary may be fencing this
   * folder at the same time: open the cgroup, take the lock, check that the folder is not fenced,
   * start the server, and check again.
   * @param refused the former settings to start with, and why the new ones were refused
   * @throws `fenced`, `locked`, `unsafe`, and the errors of startPostgres()
   */
  async start(as: 'primary' | 'standby', refused?: RefusedSettings): Promise<void> {
    const { place, environment, orders } = this;
    const machine = this.#machine;
    await this.prepareHome();
    await placeTablespaces(this);
    const logFrom = await machine.logSize(place.logFile);
    if (as === 'standby') {
      await ownTablespaces(this);
      await this.data.forgetReserved();
    }
    const standby = as === 'standby';
    const configured = await this.writeConfiguration(standby, orders.goal, standby);
    const cgroup = await machine.openCgroup(place.cgroupOf(place.member));
    const me = await machine.lockOwner(place.host, machine.pid, orders.term);
    await machine.acquireLock(place.dir, me);
    let postmaster: Postmaster;
    try {
      if (as === 'primary') await refuseFenced(place.dir, orders.term, machine.readFenced);
      refuseUnleased(this, as, orders.goal);
      const holding = await this.holding();
      const incarnation = holding.kind === 'data' ? holding.marker.incarnation : 0;
      const { former = {} } = await machine.readRuntime(place.homeDir);
      await machine.writeRuntime(place.homeDir, {
        restarts: orders.record.restarts,
        incarnation,
        former,
        standby: as === 'standby',
        ...(refused === undefined ? {} : { refused }),
      });
      refuseOutdated(this, incarnation);
      postmaster = await machine.startPostgres({
        engine: orders.engine,
        dataDir: place.dataDir,
        port: orders.record.port,
        listen: [orders.record.address],
        socketDir: place.socketDir,
        logFile: place.logFile,
        account: environment.account,
        cgroup,
        settings: refused?.settings ?? {},
      });
    } catch (error) {
      this.endedInRecovery = true;
      await machine.releaseLock(place.dir, me);
      throw error;
    }
    this.log.started(logFrom);
    this.#listening = orders.record.port;
    this.#watch(postmaster);
    await machine.transferLock(
      place.dir,
      me,
      await machine.lockOwner(place.host, postmaster.id.pid, orders.term),
    );
    try {
      if (as === 'primary') await refuseFenced(place.dir, orders.term, machine.readFenced);
      refuseUnleased(this, as, orders.goal);
    } catch (error) {
      await this.#machine.stopPostgres(postmaster, 'immediate', FAST_STOP_MS);
      throw error;
    }
    this.#configuredAs = configured;
    this.#reloadedFor = orders.record.reloads;
  }

  /**
   * Shuts the server down.
   * @returns true if the server has stopped; false if a smart shutdown still waits for clients, or
   * if `signal` was aborted
   */
  async stop(mode: 'smart' | 'fast' | 'immediate', signal?: AbortSignal): Promise<boolean> {
    const postmaster = this.postmaster;
    if (postmaster === null) return true;
    // Somebody may just have changed settings, and the next start may need the former ones.
    if (mode === 'fast' && this.settings.value !== null)
      await this.settings.read(this.sql(), this.environment.secrets.superuser);
    this.stopping = true;
    const within = (ms: number, how = mode): Promise<boolean> =>
      this.#machine.stopPostgres(postmaster, how, ms, signal);
    if (mode === 'fast') await awaitClients(this, () => within(0, 'smart'), signal);
    await this.#closeSql();
    if (mode === 'immediate') return within(FAST_STOP_MS);
    if (mode === 'smart') return within(500);
    return stopFast(this, within, signal);
  }

  /** Stops watching the postmaster, and leaves it running. */
  async release(): Promise<void> {
    this.postmaster?.release();
    this.postmaster = null;
    await this.#closeSql();
  }

  #watch(postmaster: Postmaster): void {
    this.postmaster = postmaster;
    this.#lastPid = postmaster.id.pid;
    this.#swept = false;
    this.#mayCreateTablespaces = false;
    this.log.watched();
    this.problems.started();
    this.#byAddress = false;
    this.stopping = false;
    void postmaster.exited.then(() => {
      if (this.postmaster !== postmaster) return;
      this.endedInRecovery = !this.stopping && this.observation?.inRecovery !== false;
      this.log.exited(this.stopping);
      this.postmaster = null;
      this.observation = null;
      this.stopping = false;
      this.#configuredAs = null;
      this.#written = null;
      this.settings.value = null;
      this.environment.wake();
    });
  }

  async #closeSql(): Promise<void> {
    const sql = this.#sql;
    this.#sql = null;
    await sql?.close();
  }
}
