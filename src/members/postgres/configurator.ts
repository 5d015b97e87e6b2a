/**
 * Writes a member's configuration files and credentials, and knows which of them the running server
 * has loaded. own-files.ts generates their contents.
 */
import type {
  Configuration,
  DataLook,
  Expected,
  DataDirectory,
} from '../../engine/data-directory.ts';
import { NO_CLIENTS } from '../../engine/hba.ts';
import type { Goal } from '../../model/record.ts';
import { BAD_DATA } from '../../model/repair.ts';
import { allEnded } from '../../system/all-ended.ts';
import { PgorbitError } from '../../system/errors.ts';
import { LastResult, same } from '../../system/same.ts';
import { ownCredentials } from './credentials.ts';
import { endClients } from './end-clients.ts';
import { admitsRoot, ownAccess, ownSettings } from './own-files.ts';
import type { MemberBase } from '../base.ts';
import type { MemberEnvironment } from '../orders.ts';
import type { MemberFolder } from './folder.ts';
import type { ServerProcess } from './server-process.ts';
import type { Observation } from './observe.ts';
import type { SettingsInForce } from './settings-in-force.ts';
import type { PostgresClient } from './client.ts';
import { needsCollector } from '../../engine/settings.ts';
import { awaitedSlots } from './awaited-slots.ts';
import { type Fitted, fitWalLimits } from './wal-limits.ts';

type Parts = MemberBase<MemberEnvironment> & {
  data: DataDirectory;
  folder: MemberFolder;
  server: ServerProcess;
  observer: { settings: SettingsInForce };
  observation: Observation | null;
  wal: { diskBytes: number | null };
  sql(): PostgresClient;
};

export class Configurator {
  readonly #member: Parts;
  /**
   * The configuration with which this agent last started or reloaded the running server, and the
   * value of `MemberRecord.reloads` at that time.
   */
  #loaded: { text: string; reloads: number } | null = null;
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
  /** The postmaster for which allowTablespaces() has succeeded. */
  #tablespacesFor: object | null = null;
  /** Whether the server's effective WAL level is `logical`. This outlasts a failed observation. */
  #runsLogical = false;
  #fitted: Fitted | undefined;
  /** The last results of #render(). */
  readonly #access = new LastResult<{ hba: string; ident: string; text: string }>();
  readonly #rendered = new LastResult<{ files: Configuration; text: string }>();

  constructor(member: Parts) {
    this.#member = member;
  }

  /** What the configuration files are compared with to find changes that pgorbit did not make. */
  get expected(): Expected {
    return { written: this.#written, quorum: this.#member.orders.spec.commit === 'quorum' };
  }

  /**
   * The value of `MemberRecord.reloads` when this agent last started or reloaded the running server;
   * null if it has done neither.
   */
  get reloads(): number | null {
    return this.#loaded?.reloads ?? null;
  }

  /** The settings that follow from `memory` and the disks, as of the last look at the configuration. */
  get fitted(): Fitted | undefined {
    return this.#fitted;
  }

  /** Whether the running server admits no clients, and has none. */
  get keepsClientsOut(): boolean {
    return this.#loaded?.text.includes(NO_CLIENTS) === true;
  }

  /** Whether the server answers, and has not loaded the credentials of its orders. */
  get hasStaleCredentials(): boolean {
    const wanted = JSON.stringify(ownCredentials(this.#member));
    return this.#member.observation !== null && this.#loaded?.text.endsWith(wanted) !== true;
  }

  /** Whether the running server has the goal's configuration, as of the last look at its data. */
  async isInForce(goal: Goal): Promise<boolean> {
    const { folder, observer, observation, orders } = this.#member;
    const data = folder.lastLook;
    return (
      this.#loaded?.reloads === orders.record.reloads &&
      data?.changes.length === 0 &&
      !observer.settings.isHarmful(this.expected.quorum) &&
      this.#loaded.text === (await this.#render(observation?.inRecovery ?? false, goal, data)).text
    );
  }

  /**
   * Writes pgorbit.conf, pg_hba.conf and the credentials as the goal and the manifest require.
   * @param signal true creates standby.signal, false removes it, null leaves it unchanged
   * @returns the text for noteLoaded()
   */
  async write(
    standby: boolean,
    goal: Goal = this.#member.orders.goal,
    signal: boolean | null = null,
  ): Promise<string> {
    const member = this.#member;
    const { place, folder } = member;
    const { machine, account } = member.environment;
    // An election waits for this configuration, so reuse what was recently read and written.
    const { kind } = member.orders.goal;
    const hurried = (kind === 'promise' || kind === 'promote') && member.server.postmaster !== null;
    const credentials = ownCredentials(member);
    const [data, reached] = await allEnded([
      (hurried ? folder.lastLook : null) ?? folder.look(),
      (hurried ? this.#reached : null) ?? machine.reach(place.homeDir, account.user),
      hurried && same(credentials, this.#credentials)
        ? null
        : machine.writeCredentials(place.homeDir, credentials, account.user),
    ]);
    this.#reached = reached;
    const { files, text } = await this.#render(standby, goal, data);
    const { format = 'stderr' } = member.orders.spec.logs ?? {};
    if (needsCollector(format) && !hurried)
      await machine.makeCollectorFiles(place.logFile, format, account.user);
    // A certificate may have arrived meanwhile, which the settings then name.
    const named = ownCredentials(member);
    if (!same(named, credentials))
      await machine.writeCredentials(place.homeDir, named, account.user);
    this.#credentials = named;
    // The data of a new standby may be a copy of another member's, including that member's
    // configuration.
    const expected = signal === true ? { ...this.expected, written: null } : this.expected;
    for (const change of await member.data.configure(files, expected, signal))
      member.tell({
        level: 'warning',
        kind: 'setting-put-back',
        message: `${place.member}: ${change}`,
      });
    this.#written = files.settings;
    return text;
  }

  /** Creates standby.signal and writes a standby's configuration, for the next start. */
  async becomeStandby(): Promise<void> {
    await this.write(true, this.#member.orders.goal, true);
  }

  /**
   * Writes the configuration and reloads the server.
   * @param goal the goal that determines the settings. A step may need a goal other than the one in
   * the orders.
   * @param first work that must finish before the server loads the configuration
   */
  async reload(goal: Goal = this.#member.orders.goal, first?: Promise<void>): Promise<void> {
    const member = this.#member;
    const { reloads } = member.orders.record;
    const written = this.write(member.observation?.inRecovery ?? false, goal);
    const [text] = await allEnded([written, first]);
    await member.sql().reload();
    const { secrets, machine } = member.environment;
    if (text.includes(NO_CLIENTS) && !this.keepsClientsOut)
      await endClients(member.sql(), secrets, machine.clock);
    this.noteLoaded(text, reloads);
    member.observer.settings.reloaded();
  }

  /** @param text the result of write() that the server has loaded */
  noteLoaded(text: string, reloads: number): void {
    this.#loaded = { text, reloads };
  }

  /** Called when the server has exited. */
  forget(): void {
    this.#loaded = null;
    this.#written = null;
    this.#runsLogical = false;
  }

  /**
   * Lets a server that has left recovery create tablespaces. A failure is only logged, because it
   * must not keep the agent from stopping the server. The next round tries again.
   */
  async allowTablespaces(): Promise<void> {
    const { server, observation, data, environment } = this.#member;
    const { postmaster } = server;
    if (observation?.inRecovery !== false || this.#tablespacesFor === postmaster) return;
    try {
      await data.guardTablespaces();
      this.#tablespacesFor = postmaster;
    } catch (error) {
      environment.log.warn({ err: error }, 'pg_tblspc could not be made writable');
    }
  }

  /**
   * @returns the configuration files, and a text for detecting changes, which ends with the
   * credential files
   */
  async #render(
    standby: boolean,
    goal: Goal,
    { config, control, syncfs }: DataLook,
  ): Promise<{ files: Configuration; text: string }> {
    const member = this.#member;
    const { environment, place, orders } = member;
    this.#reached ??= await environment.machine.reach(place.homeDir, environment.account.user);
    // These goals leave a running member as it is, including its settings.
    const keep = goal.kind === 'checkpoint' || goal.kind === 'drain' || goal.kind === 'stop';
    const kept = keep ? config : null;
    if (kept === null && standby && 'unreadable' in control)
      throw new PgorbitError(
        'postgres-failed',
        control.unreadable,
        control.isDamaged === true ? BAD_DATA : {},
      );
    const limits = standby && 'limits' in control ? control.limits : null;
    const { spec, engine, addresses, ips, tls, routed } = orders;
    const from = [
      spec,
      engine,
      addresses,
      ips,
      tls,
      routed,
      environment.secrets,
      admitsRoot(orders),
      orders.keepsClientsOut,
    ];
    const access = this.#access.of(from, () => {
      const { hba, ident } = ownAccess(member);
      return { hba, ident, text: [hba, ident, JSON.stringify(ownCredentials(member))].join('\n') };
    });
    const home = this.#reached;
    const awaited = awaitedSlots(orders, goal, member.observation);
    const level = member.observation?.walLevel;
    if (level !== undefined) this.#runsLogical = level === 'logical';
    const logical = this.#runsLogical;
    this.#fitted =
      orders.sizing &&
      fitWalLimits(orders.sizing, spec, {
        diskBytes: member.wal.diskBytes,
        segmentBytes: 'walSegmentSize' in control ? control.walSegmentSize : 0,
        config,
        observation: member.observation,
      });
    const derived = this.#fitted?.derived;
    const input = [
      kept,
      goal,
      home,
      limits,
      awaited,
      logical,
      orders.record.resets,
      orders.upgrade,
      derived,
      syncfs,
      from,
    ];
    return this.#rendered.of(input, () => {
      const settings =
        kept ??
        ownSettings(member, goal, home, {
          limits,
          awaitedSlots: awaited,
          runsLogical: logical,
          derived,
          syncfs,
        });
      const { hba, ident, text } = access;
      return { files: { settings, hba, ident }, text: `${settings}\n${text}` };
    });
  }
}
