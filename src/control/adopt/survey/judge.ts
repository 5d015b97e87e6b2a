/** Decides from the facts of a source what prevents a move, and what a person must know. Pure. */
import { ADOPTED_SUPERUSER } from '../../../engine/accounts.ts';
import { NEWEST, OLDEST, SUPPORTED } from '../../../model/versions.ts';
import type { ErrorCode } from '../../../system/errors.ts';
import { firstOf } from '../../../system/first-of.ts';
import { shellWord } from '../../../system/shell-word.ts';
import type { Obstacle, Remark, SourceFacts } from './facts.ts';
import type { SourceSettings } from './settings.ts';

export interface Case {
  facts: SourceFacts;
  settings: SourceSettings;
  /** The slot that the move creates on the source. It may exist from an earlier attempt. */
  slot: string;
  /** The platform of this machine, written like `facts.platform`. */
  platform: string;
  /** The methods of authentication in the source's rules. */
  methods: readonly string[];
  /** Whether the source admits clients of its Unix socket. */
  admitsLocal: boolean;
  /** See AccessPlan. */
  restricts: boolean;
  hasRouter: boolean;
  /** Whether the manifest has a router and `enforce_pg_hba: false`. */
  exemptsHosts?: boolean;
  /** Whether the source is on another machine, and the cluster's hosts only have loopback addresses. */
  becomesUnreachable: boolean;
}

const OWN_ROLES = new Set([
  ADOPTED_SUPERUSER,
  'pgorbit_agent',
  'pgorbit_replication',
  'pgorbit_monitor',
]);
const BLOCK_BYTES = 8192;
const NAMED_AT_MOST = 20;

const list = (names: readonly string[], most = NAMED_AT_MOST): string => firstOf(names, most);

/** What can be told without any privilege. */
export function firstObstacles(source: {
  where: string;
  user: string;
  major: number;
  version: string;
  isStandby: boolean;
  isSuperuser: boolean;
}): Obstacle[] {
  const { where, user, major, version } = source;
  const found: Obstacle[] = [];
  if (major < OLDEST || major > NEWEST)
    found.push({
      kind: 'version',
      code: 'engine-missing',
      message: `${where} runs PostgreSQL ${version}, but pgorbit supports ${SUPPORTED}`,
      hint:
        major < OLDEST
          ? 'upgrade it with pg_upgrade first, or move the data into a new cluster with pg_dump or logical replication'
          : 'use a newer release of pgorbit',
    });
  if (!source.isSuperuser)
    found.push({
      kind: 'privileges',
      code: 'permission',
      message: `${user} is not a superuser on ${where}`,
      hint: "name a superuser in the URI: pgorbit reads the source's configuration, and creates its own roles after the move",
    });
  if (source.isStandby)
    found.push({
      kind: 'standby',
      code: 'unsafe',
      message: `${where} is a standby, so it could lack the last commits of its primary`,
      hint: 'name the primary in the URI; of several hosts, separated by commas, pgorbit takes the primary',
    });
  return found;
}

/** A subject, and what there is to say about it: a message and a hint, or false. */
type Row = [kind: string, say: (found: Case & Helpers) => false | [string, string]];
interface Helpers {
  setting(name: string): string;
  /** The slots of others. */
  slots(kind: 'physical' | 'logical'): string[];
  logins(password: 'md5' | 'none'): string[];
}

const OBSTACLES: readonly [...Row, ErrorCode][] = [
  [
    'wal-level',
    ({ setting }) =>
      setting('wal_level') === 'minimal' && [
        'the source has wal_level = minimal, with which no standby can follow it',
        'set wal_level = replica and max_wal_senders = 10 there, and restart it',
      ],
    'setting-refused',
  ],
  [
    'no-slot',
    ({ facts: { slots }, slot, setting }) =>
      !slots.some(({ name }) => name === slot) &&
      slots.length >= Number(setting('max_replication_slots')) && [
        `the source has no free replication slot (max_replication_slots = ${setting('max_replication_slots')})`,
        'drop an unused one with pg_drop_replication_slot(), or increase the setting and restart the source',
      ],
    'operation-failed',
  ],
  [
    'prepared',
    ({ facts: { prepared } }) =>
      prepared.length > 0 && [
        `the source has prepared transactions: ${list(prepared)}`,
        'finish them with COMMIT PREPARED or ROLLBACK PREPARED, because their transaction manager knows only the old server',
      ],
    'unsafe',
  ],
  [
    'serializable',
    ({ facts: { isSerializable, user, database } }) =>
      isSerializable && [
        `the transactions of ${user} in the database ${database} are serializable by default, which standbys refuse`,
        'set default_transaction_isolation only for the roles or databases of the applications',
      ],
    'setting-refused',
  ],
  [
    'platform',
    ({ facts, platform }) =>
      facts.platform !== null &&
      facts.platform !== platform && [
        `the source runs on ${facts.platform} and this machine is ${platform}, but a physical copy works only on the same platform`,
        'use hosts of the same kind, or move the data with pg_dump or logical replication',
      ],
    'unsafe',
  ],
  [
    'block-size',
    ({ facts: { blockBytes, walBlockBytes }, setting }) =>
      (blockBytes !== BLOCK_BYTES ||
        walBlockBytes !== BLOCK_BYTES ||
        setting('segment_size') !== '1GB') && [
        `the source was built with blocks of ${blockBytes} bytes, WAL blocks of ${walBlockBytes} bytes and files of ${setting('segment_size')}, but pgorbit supports only PostgreSQL's defaults`,
        'move the data with pg_dump or logical replication',
      ],
    'unsafe',
  ],
  [
    'roles',
    ({ facts }) => {
      const taken = facts.ownRoles.filter((name) => OWN_ROLES.has(name));
      return (
        taken.length > 0 && [
          `the source has roles whose names pgorbit needs for its own: ${list(taken)}`,
          'rename them with ALTER ROLE … RENAME TO; a cluster of pgorbit moves by adding hosts, or with a second site',
        ]
      );
    },
    'not-ours',
  ],
];

function patroniAdvice({ facts: { patroni, ignoredSlots }, slot }: Case): false | [string, string] {
  if (patroni === null) return false;
  const scope = patroni === '' ? '' : ` ${shellWord(patroni)}`;
  const pause = `\`patronictl pause --wait${scope}\` before the finish, so that it neither restarts the server nor promotes a standby`;
  if (ignoredSlots.some(({ name }) => name === slot))
    return [
      `Patroni manages the source, and is set to leave the slot ${slot} alone`,
      `run ${pause}`,
    ];
  const setting = `ignore_slots=${JSON.stringify([...ignoredSlots, { name: slot, type: 'physical' }])}`;
  return [
    `Patroni manages the source, and drops slots that it does not know, such as ${slot}`,
    `run \`patronictl edit-config --force -s ${shellWord(setting)}${scope}\` first, and ${pause}`,
  ];
}

const WARNINGS: readonly Row[] = [
  ['patroni', patroniAdvice],
  [
    'md5',
    ({ logins }) =>
      logins('md5').length > 0 && [
        `roles with MD5 passwords can connect only directly to a member, not through a router: ${list(logins('md5'), Infinity)}`,
        "give each its password again with psql's \\password, while password_encryption is scram-sha-256",
      ],
  ],
  [
    'no-password',
    ({ hasRouter, methods }) => {
      const others = methods.filter((one) => !/^(scram-sha-256|md5|password)$/.test(one));
      return (
        hasRouter &&
        others.length > 0 && [
          `rules with the method ${list(others)} apply only to direct connections from other machines than the hosts; all other clients need a password`,
          'give these roles passwords, or leave out `router` in the manifest',
        ]
      );
    },
  ],
  [
    'open-to-hosts',
    ({ exemptsHosts, restricts }) =>
      exemptsHosts === true &&
      restricts && [
        "the source's rules do not restrict direct connections from the cluster's hosts to a member: there, any role with a password can log in to any database, on loopback also without TLS",
        "keep other programs on the hosts away from the members' ports, use NOLOGIN or REVOKE CONNECT, or leave out `enforce_pg_hba: false` in the manifest",
      ],
  ],
  [
    'socket',
    ({ admitsLocal }) =>
      admitsLocal && [
        "the source's Unix socket and its `local` rules are not carried over",
        'give the programs that use the socket a password, an address of the cluster and a `host` rule',
      ],
  ],
  [
    'unlogged',
    ({ facts: { unlogged } }) =>
      unlogged.length > 0 && [
        `unlogged tables and sequences arrive empty, because a standby does not get their contents: ${list(unlogged)}`,
        'to keep the rows, run ALTER TABLE … SET LOGGED on the source before the finish',
      ],
  ],
  [
    'logical-slots',
    ({ slots }) =>
      slots('logical').length > 0 && [
        `logical replication slots are not carried over: ${list(slots('logical'))}`,
        'let their consumers catch up, finish with --discard-slots, and create the slots again before the applications write',
      ],
  ],
  [
    'physical-slots',
    ({ slots }) =>
      slots('physical').length > 0 && [
        `physical replication slots are not carried over: ${list(slots('physical'))}`,
        'pgorbit creates slots for its own members; create those of other programs again after the move',
      ],
  ],
  [
    'standbys',
    ({ facts }) => {
      const others = facts.senders.filter((name) => !name.startsWith('pgorbit'));
      return (
        others.length > 0 && [
          `others replicate from the source, and do not become members: ${list(others.map((name) => name || '(no name)'))}`,
          'make sure that none of them is promoted when the source stops, because there would be two primaries',
        ]
      );
    },
  ],
  [
    'synchronous',
    ({ setting }) =>
      setting('synchronous_standby_names') !== '' && [
        setting('synchronous_standby_names').includes('*')
          ? "the source's synchronous_standby_names has `*`, so its commits may wait for the new cluster, or count it as their standby"
          : "the source's synchronous_standby_names is not carried over",
        'in the new cluster, commits wait for other members if the group has three voters, or `commit: quorum`',
      ],
  ],
  [
    'subscriptions',
    ({ facts: { subscriptions } }) =>
      subscriptions.length > 0 && [
        `subscriptions continue in the new cluster after the finish: ${list(subscriptions)}`,
        'let their publishers admit the new hosts, and never start the old server with them enabled',
      ],
  ],
  [
    'cron',
    ({ setting }) =>
      /\bpg_cron\b/.test(setting('shared_preload_libraries')) &&
      setting('cron.use_background_workers') !== 'on' && [
        "pg_cron's jobs will run on the primary, whatever nodename and nodeport in cron.job say, unless the manifest sets cron.host or turns cron.use_background_workers off",
        'if it does, update these columns after the finish: they name the old server',
      ],
  ],
  [
    'archive',
    ({ setting }) =>
      setting('archive_mode') !== 'off' && [
        "the source's archive_command or archive_library is not carried over, so its archive ends with the move",
        'add `archive` and `backup` to the manifest, and keep the old backups until there is a new one',
      ],
  ],
  [
    'slot-limit',
    ({ setting }) =>
      setting('max_slot_wal_keep_size') !== '-1' && [
        `the source keeps at most ${setting('max_slot_wal_keep_size')} of WAL for a slot; if the new cluster lags by more, it must be copied again`,
        'increase max_slot_wal_keep_size there if it writes much',
      ],
  ],
  [
    'tls',
    ({ setting }) =>
      setting('ssl') === 'on' && [
        "the source's TLS certificate is not carried over, so clients that verify it need the authority of the new cluster",
        '`pgorbit uri` names its file; to keep your own, set ssl_cert_file and ssl_key_file in the manifest',
      ],
  ],
  [
    'checksums',
    ({ facts }) =>
      !facts.checksums && [
        'the source has no data checksums, so neither the copy nor later backups notice damaged pages',
        'if it can be stopped for a while, run `pg_checksums --enable` there before the move',
      ],
  ],
  [
    'tablespaces',
    ({ facts: { tablespaces } }) =>
      tablespaces.length > 0 && [
        `each member keeps the files of tablespaces in its data directory, not at their present locations: ${list(tablespaces.map(({ name, location }) => `${name} (${location})`))}`,
        'give the members a disk that has room for all of them',
      ],
  ],
  [
    'database',
    ({ facts: { database } }) =>
      database !== 'postgres' && [
        `the database postgres is not available, so the agents keep a session in ${database}, which cannot be copied, renamed or dropped until the finish`,
        'create the database postgres on the source, or name another database in the URI',
      ],
  ],
  [
    'pending-restart',
    ({ facts: { pendingRestart } }) =>
      pendingRestart.length > 0 && [
        `changed settings wait for a restart of the source: ${list(pendingRestart)}`,
        'the manifest has the values that are in force; write the new ones there if you want them',
      ],
  ],
  [
    'language',
    ({ setting }) =>
      !/^(|C|POSIX|(C|en)[._].*)$/.test(setting('lc_messages')) && [
        `with lc_messages = ${setting('lc_messages')}, pgorbit cannot read from the log why a server has stopped`,
        'set lc_messages to C in the manifest, and use ALTER ROLE … SET for the applications',
      ],
  ],
  [
    'unreachable',
    ({ becomesUnreachable }) =>
      becomesUnreachable && [
        'the hosts of the manifest have loopback addresses, which clients on other machines cannot reach',
        'give the hosts addresses of the network in a manifest of your own',
      ],
  ],
  [
    'old-server',
    ({ facts: { debian } }) =>
      debian !== null && [
        `Debian starts the source, the cluster ${debian}, whenever its machine boots`,
        `after the finish, write \`disabled\` into ${shellWord(`/etc/postgresql/${debian}/start.conf`)}`,
      ],
  ],
];

export function judgeSource(found: Case): { obstacles: Obstacle[]; warnings: Remark[] } {
  const { facts, settings, slot } = found;
  const input: Case & Helpers = {
    ...found,
    setting: (name) => settings.get(name)?.value ?? '',
    slots: (kind) =>
      facts.slots.filter((one) => one.kind === kind && one.name !== slot).map(({ name }) => name),
    logins: (password) =>
      facts.logins.filter((one) => one.password === password).map(({ name }) => name),
  };
  const remarks = ([kind, say]: readonly [...Row, ...unknown[]]): Remark[] => {
    const said = say(input);
    return said === false ? [] : [{ kind, message: said[0], hint: said[1] }];
  };
  return {
    obstacles: OBSTACLES.flatMap((row) => remarks(row).map((one) => ({ ...one, code: row[2] }))),
    warnings: WARNINGS.flatMap(remarks),
  };
}
