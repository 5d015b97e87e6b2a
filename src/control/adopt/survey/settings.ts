/** Decides which of the source's settings the new cluster gets. Pure. */
import { memorySetting } from '../../../common/checks/memory.ts';
import { checkSetting, DEFAULT_SETTINGS, refusalOf } from '../../../engine/settings.ts';
import { LIMITS } from '../../../members/postgres/configuration.ts';
import type { Difference, Obstacle, SourceFacts } from './facts.ts';

/** A row of pg_settings. `shown` is the value with its unit. */
export interface SettingRow {
  name: string;
  shown: string;
  reset: string | null;
  standard: string | null;
  source: string;
}

export interface SourceSetting {
  value: string;
  /** Whether somebody has set it for the whole server. */
  isSet: boolean;
  /** Set if that was done with PostgreSQL's own default. */
  isStandard?: true;
}
export type SourceSettings = ReadonlyMap<string, SourceSetting>;

const OF_SERVER = new Set(['configuration file', 'command line', 'environment variable']);
const OF_SESSION = new Set(['global', 'database', 'user', 'database user', 'client', 'session']);
/** SHOW displays the state of the archiver or of the socket in place of these settings. */
const SHOWN_OTHERWISE = /^(archive_command|tcp_\w+)$/;

/**
 * The settings in force for the whole server. ALTER ROLE and ALTER DATABASE hide some of them from
 * the session, and pg_settings lacks those of applications; both are taken from the files.
 * @param files the entries of pg_file_settings in their order, and then those of the command line
 */
export function settingsInForce(
  rows: readonly SettingRow[],
  files: readonly { name: string; value: string }[],
): SourceSettings {
  const written = new Map(files.map(({ name, value }) => [name.toLowerCase(), value]));
  const settings = new Map<string, SourceSetting>();
  for (const [name, value] of written)
    if (name.includes('.')) settings.set(name, { value, isSet: true });
  for (const { name: spelt, shown, reset, standard, source } of rows) {
    const name = spelt.toLowerCase();
    const [value, isSet, exact] = OF_SESSION.has(source)
      ? [written.get(name) ?? standard ?? '', written.has(name), written.get(name)]
      : [SHOWN_OTHERWISE.test(name) ? (reset ?? '') : shown, OF_SERVER.has(source), reset];
    const isStandard = isSet && exact?.toLowerCase() === standard?.toLowerCase();
    settings.set(name, { value, isSet, ...(isStandard && { isStandard }) });
  }
  return settings;
}

/** The settings in postmaster.opts, which has each argument of the server in quotation marks. */
export const optionsIn = (text: string): { name: string; value: string }[] =>
  [...text.matchAll(/ "(?:-c" "|-c|--)([\w.$-]+)=(.*?)"(?= "|\n?$)/gs)].map(([, name, value]) => ({
    name: name!.replaceAll('-', '_'),
    value: value!,
  }));

/** Settings that stay behind although a manifest could have them. */
const LEFT: readonly [names: RegExp, why: string][] = [
  [/^archive_/, 'two servers must not write to one archive; use `archive` in the manifest'],
  [
    /^ssl(_cert_file|_key_file|_dh_params_file|_passphrase_command\w*)?$/,
    "members get certificates from the cluster's own authority",
  ],
  [
    /^(log_(directory|filename|file_mode|rotation_\w+|truncate_on_rotation)|syslog_\w+)$/,
    '"pgorbit logs" reads the log from a fixed file',
  ],
  [/^unix_socket_/, 'pgorbit connects through its own socket'],
  [
    /^(wal_receiver_timeout|wal_receiver_status_interval|wal_retrieve_retry_interval)$/,
    'a failover must notice a dead connection soon',
  ],
  [/^default_transaction_read_only$/, 'the new primary is there to accept writes'],
  [/^sync_replication_slots$/, 'pgorbit sets it if logical slots are possible'],
];
const FOR_CLIENT_CERTIFICATES = /^ssl_(ca_file|crl_file|crl_dir)$/;

/** Why pgorbit's default differs from PostgreSQL's. */
const LOST_CLIENTS = 'the transactions of a lost machine end within a minute';
const WHY_DEFAULT: Readonly<Record<string, string>> = {
  allow_in_place_tablespaces: 'each member keeps its tablespaces in its own data directory',
  allow_alter_system: 'ALTER SYSTEM would change only one member; use "pgorbit set"',
  max_wal_senders: 'replicas, loggers and backups each need one',
  max_replication_slots: 'replicas, loggers and the archive each need one',
  wal_keep_size: 'a new replica needs the WAL that was written while it was copied',
  max_slot_wal_keep_size: 'the slot of a dead replica must not fill the disk',
  hot_standby_feedback: 'queries on replicas are not canceled; long ones delay vacuum',
  tcp_keepalives_idle: LOST_CLIENTS,
  tcp_keepalives_interval: LOST_CLIENTS,
  tcp_keepalives_count: LOST_CLIENTS,
  client_connection_check_interval: 'a statement ends when its client is gone',
  log_line_prefix: 'the log names the user and the database',
};

const OF_PGORBIT = '(left to pgorbit)';
const SECRET_NAME = /\.\w*(pass(word|wd|phrase)?|secret|token|credentials?|_key|apikey)$/;
const SECRET_VALUE = /password\s*=|:\/\/[^/\s@]*:[^/\s@]*@/i;
const isSecret = (name: string, value: string): boolean =>
  SECRET_VALUE.test(value) || (SECRET_NAME.test(name) && !/^(on|off|true|false|)$/i.test(value));
/** Commands and connection strings often contain credentials. */
export const shown = (name: string, value: string): string =>
  value !== '' &&
  value !== OF_PGORBIT &&
  (/(_command|conninfo)$/.test(name) || isSecret(name, value))
    ? '(not shown)'
    : value;

export interface SettingsInput {
  source: SourceSettings;
  facts: Pick<SourceFacts, 'major' | 'checksums' | 'walSegmentBytes'>;
  /** The settings in the user's manifest. */
  explicit: Readonly<Record<string, string>>;
  quorum: boolean;
  /** Whether a rule of pg_hba.conf asks for a client certificate. */
  checksClients: boolean;
}

export interface SettingsPlan {
  /** What is written to the manifest. `why` is absent if the value is the source's. */
  entries: { name: string; value: string; why?: string }[];
  differences: Difference[];
  obstacles: Obstacle[];
}

/** Values that the cluster needs, whatever the source has. */
function needs({ source, facts, explicit }: SettingsInput): Map<string, [string, string]> {
  const of = (name: string): string => source.get(name)?.value ?? '';
  const needed = new Map<string, [value: string, why: string]>();
  if (!facts.checksums)
    needed.set('wal_log_hints', ['on', 'without data checksums, a rewind needs it']);
  if (of('huge_pages') === 'on')
    needed.set('huge_pages', ['try', 'a member must start on a host without free huge pages']);
  for (const name of ['max_wal_senders', 'max_replication_slots']) {
    const least = DEFAULT_SETTINGS(facts.major)[name]!;
    if (Number(of(name)) < Number(least)) needed.set(name, [least, WHY_DEFAULT[name]!]);
  }
  // PostgreSQL rounds these down to whole segments.
  const segmentMb = facts.walSegmentBytes / 1024 ** 2;
  const keptMb = Math.max(128, 2 * segmentMb);
  if ((memorySetting(of('wal_keep_size'), 1024 ** 2) ?? 0) < keptMb * 1024 ** 2)
    needed.set('wal_keep_size', [`${keptMb}MB`, WHY_DEFAULT['wal_keep_size']!]);
  for (const name of Object.keys(explicit)) needed.delete(name);
  return needed;
}

/** Why a value of the source is not carried over, or null. */
function whyLeft(
  name: string,
  value: string,
  input: Pick<SettingsInput, 'quorum' | 'checksClients'> & { facts: { major: number } },
): string | null {
  const verdict = checkSetting(name, value, input.facts.major);
  if (!verdict.ok) return verdict.reason;
  if (/\p{Cc}/u.test(value)) return 'a manifest cannot have a control character in a setting';
  if (FOR_CLIENT_CERTIFICATES.test(name) && !input.checksClients)
    return 'no rule asks for a client certificate';
  return (
    refusalOf(name, value, input.quorum)?.reason ??
    LEFT.find(([names]) => names.test(name))?.[1] ??
    null
  );
}

/** The settings of the source that some manifest could take over. They may contain secrets. */
export function portableSettings(
  source: SourceSettings,
  major: number,
  checksClients: boolean,
): Record<string, string> {
  const input = { facts: { major }, quorum: false, checksClients };
  return Object.fromEntries(
    [...source]
      .filter(([name, { value, isSet }]) => isSet && whyLeft(name, value, input) === null)
      .map(([name, { value }]) => [name, value]),
  );
}

/** What members have for settings that neither the manifest nor DEFAULT_SETTINGS contain. */
const OTHERWISE: Readonly<Record<string, string>> = {
  archive_mode: 'off',
  archive_command: '',
  archive_library: '',
  archive_timeout: '0',
  default_transaction_read_only: 'off',
  synchronous_commit: 'on',
};

export function planSettings(input: SettingsInput): SettingsPlan {
  const { source, explicit, facts } = input;
  const defaults = DEFAULT_SETTINGS(facts.major);
  const needed = needs(input);
  const plan: SettingsPlan = { entries: [], differences: [], obstacles: [] };
  const names = [...source.keys(), ...needed.keys(), ...Object.keys(explicit)];
  for (const name of [...new Set(names)].sort()) {
    const { value: old = '', isSet = false, isStandard = false } = source.get(name) ?? {};
    const differs = (value: string, why: string): void => {
      if (value !== old)
        plan.differences.push({ name, source: shown(name, old), value: shown(name, value), why });
    };
    const wanted = explicit[name];
    const need = needed.get(name);
    const left = whyLeft(name, old, input);
    if (wanted !== undefined) {
      if (LIMITS.some(([limit]) => limit === name) && Number(wanted) < Number(old))
        plan.entries.push({
          name,
          value: old,
          why: `not ${wanted}: a standby needs at least its primary's value; lower it after the move`,
        });
      else differs(wanted, 'your manifest sets it');
    } else if (need !== undefined) {
      const [value, why] = need;
      if (value !== defaults[name]) plan.entries.push({ name, value, why });
      differs(value, why);
    } else if (!isSet) {
      const value = defaults[name];
      if (value !== undefined) differs(value, WHY_DEFAULT[name] ?? left ?? "pgorbit's default");
    } else if (left !== null) {
      // An empty value is the same as none.
      if (old !== '') differs(defaults[name] ?? OTHERWISE[name] ?? OF_PGORBIT, left);
    } else if (isSecret(name, old))
      plan.obstacles.push({
        kind: 'secret-setting',
        code: 'setting-refused',
        message: `the setting ${name} seems to contain a secret, which pgorbit does not copy into a manifest`,
        hint: 'move it into the data with ALTER DATABASE … SET, or give it a value in your own manifest',
      });
    // A later version may have a better default, or no such setting.
    else if (Object.hasOwn(defaults, name) ? old !== defaults[name] : !isStandard)
      plan.entries.push({ name, value: old });
  }
  return plan;
}
