import type { Reader } from '../reader.ts';
import type { Sitting } from '../script.ts';

/** The production guide's cluster. A slot reaches its limit sooner, and no schedule interferes. */
const MANIFEST = `sed -e 's|/mnt/backups|'$SHARED'|; /verify:/d' \\
    -e 's|memory: auto|settings: { wal_level: logical, max_slot_wal_keep_size: 256MB }|' \\
    examples/production.yaml >shop.yaml`;

/** Waits until the status has this text. */
const showing = (text: string): string => `eventually "pgorbit status | grep -c '${text}'"`;

/**
 * Keeps the primary's own port full until the file is removed. One burst is not enough: clients that
 * are being refused hold connections, too, and leave them free.
 */
const FLOOD = `uri="$(pgorbit uri --member n1 --user shop)"
  connect() { (sleep 600 | PGAPPNAME=importer psql "$uri") &>/dev/null & }
  for i in $(seq 100); do connect; done
  touch flood
  (while sleep 0.5 && [ -e flood ]; do connect; done &)`;

const lose =
  (machine: string, shown: string) =>
  async (reader: Reader): Promise<void> => {
    await reader.lose(machine);
    await reader.run(showing(shown));
  };

export const sitting: Sitting = {
  machines: { h1: 'db1', h2: 'db2', h3: 'db3' },
  programs: ['jq'],
  installed: 17,
  scripts: [
    {
      page: 'docs/troubleshooting.md',
      given: `${MANIFEST}
        pgorbit up shop.yaml
        pgorbit add database shop
        eventually "pgorbit status --check --json | jq -e '.groups[0].backups | .running == null and .last'"`,
      omit: /^ +(Router on|WAL archive:|Backups:)/,
      notes: [
        { at: 'pgorbit status', into: 'at_rest' },
        {
          at: '--report',
          after: `jq -e '.missing == [] and (.hosts | map(.logs.agent | length > 0) | all and length == 3)' report.json`,
        },

        {
          at: 'pgorbit status',
          before: `pgorbit stop n2; pgorbit stop n3 --force; ${showing('#no-writes')}`,
          shows: /no commit is acknowledged[^]*#no-writes/,
        },
        { at: 'status --check', before: 'healthy' },

        {
          at: 'pgorbit status',
          before: async (reader) => {
            await reader.run(
              `fallocate -l $(($(df -B1M --output=avail /srv | tail -n 1) - 8))M /srv/dump.sql
              cat /dev/zero >>/srv/dump.sql || true`,
              'db3',
            );
            await reader.run(showing('#a-full-disk'));
          },
        },
        { at: 'du -axh', on: ['db3'] },
        { at: 'rm /srv', on: ['db3'] },
        { at: 'status --check', before: 'healthy' },

        { at: 'pgorbit status', before: `${FLOOD}; ${showing('#too-many-connections')}` },
        { at: 'top --once', before: 'rm flood', shows: /importer/, lines: 8 },
        {
          at: 'top end',
          values: { ID: "$(awk '/importer/ && !seen++ { print $1 }' $PRINTED)" },
          after: 'pkill -x psql; healthy',
        },

        {
          at: 'pgorbit status',
          before: `query 'select pg_wal_replay_pause()' --member n2
            query 'create table orders as select generate_series(1, 300000) id'
            ${showing('#a-replica-is-behind')}`,
        },
        { at: 'status --check', before: 'healthy' },

        {
          at: 'pgorbit status',
          before: `mv $SHARED/shop $SHARED/away
            query 'insert into orders values (0)'
            ${showing('#archiving-fails')}`,
          after: 'mv -T $SHARED/away $SHARED/shop',
          // The hosts take turns, and each has no error of its own at first.
          into: "until_printed '! archive:'",
          omit: /^ +(Router on|Backups:)/,
        },
        { at: 'status --check', before: 'healthy' },
        { at: 'backup verify', into: 'between_jobs' },

        {
          at: 'pgorbit status',
          before: `query "select pg_create_logical_replication_slot('orders', 'pgoutput')"
            for i in $(seq 10); do query 'insert into orders values (0); select pg_switch_wal()'; done
            ${showing('#a-consumer-is-stuck')}`,
        },
        { at: 'status --check', before: 'healthy' },

        { at: 'pgorbit status', before: lose('db3', '#one-machine-is-lost') },
        {
          at: 'host replace',
          before: (reader) => reader.replace('db3'),
          after: async (reader) => {
            const join = await reader.run("grep -o 'pgorbit agent --join pgorbit[^ ]*' $PRINTED");
            await reader.run(join, 'db3');
            await reader.run('healthy');
          },
        },

        {
          at: 'pgorbit status',
          before: async (reader) => {
            await reader.run('pgorbit set work_mem=7MB', 'db2');
            await reader.lose('db2');
            await lose('db3', '#two-machines-are-lost')(reader);
          },
          // The machine that has joined after `host replace` counts, too.
          shows: /1 of 3 agents answers/,
          after: `pgorbit doctor --report lost.json || test -s lost.json
            jq -e '.manifest.groups.main.settings.work_mem == "7MB" and all(.checks[]; .mend != "pgorbit upgrade")' lost.json
            jq -e '.checks[] | select(.what == "repositories") | .found | endswith("/shop can be read")' lost.json`,
        },
        {
          at: '--take-over',
          omit: /^\+ /,
          after: `eventually "query 'delete from orders where id = 0'"`,
        },

        {
          at: 'cp -aL',
          skip: 'A quorum group keeps no data. test/default-commit.pg.test.ts reads kept ones.',
        },
      ],
    },
  ],
};
