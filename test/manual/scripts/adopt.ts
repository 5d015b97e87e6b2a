import type { Sitting } from '../script.ts';

const MANIFEST = `
cluster: shop
hosts: { h1: 127.0.0.1 }
groups: { main: { storage: local, members: { n1: primary } } }`;

const PATRONI = `
scope: old
name: db1
raft: { data_dir: /var/lib/postgresql/raft, self_addr: "127.0.0.1:2222", partner_addrs: [] }
restapi: { listen: "db1:8008", connect_address: "db1:8008" }
bootstrap: { dcs: { ttl: 120, loop_wait: 2, retry_timeout: 50 }, initdb: [no-sync] }
postgresql:
  listen: db1:5432
  connect_address: db1:5432
  data_dir: /var/lib/postgresql/15/main
  bin_dir: /usr/lib/postgresql/15/bin
  authentication:
    superuser: { username: postgres, password: secret }
    replication: { username: replicator, password: secret }
  pg_hba: [host all all all scram-sha-256, host replication all all scram-sha-256]`;

/** Hides this computer's own servers, or those of an earlier step. */
const EMPTY_FOLDERS = `for folder in /etc /var/lib /var/log /run; do
  mkdir -p $folder/postgresql
  mount -t tmpfs -o mode=755,uid=postgres tmpfs $folder/postgresql
done`;
const WRITES = `query 'insert into orders values (1)'`;

/** The machines have neither an SSH server nor sudo, so the old servers run on the reader's. */
export const sitting: Sitting = {
  machines: { h1: 'db1', h2: 'db2' },
  programs: ['pg_createcluster', 'patroni', 'runuser'],
  scripts: [
    {
      page: 'docs/guide/adopt.md',
      given: `${EMPTY_FOLDERS}
        echo 127.0.0.1 db0 >>/etc/hosts
        pg_createcluster 15 main --start
        runuser -u postgres -- psql -c "alter role postgres password 'secret'; create table orders (id int)"
        echo '${MANIFEST}' >shop.yaml`,
      notes: [
        { at: 'PGPASSWORD', values: { '…': 'secret' } },
        { at: '--dry-run', lines: -11 },
        { at: '--finish', values: { 'ssh db0 sudo ': '' }, after: WRITES },
        {
          at: 'edit-config',
          before: `pgorbit destroy --yes; ${EMPTY_FOLDERS}
            export PATRONICTL_CONFIG_FILE=$HOME/patroni.yaml
            echo '${PATRONI}' >patroni.yaml
            install -d -o postgres /var/lib/postgresql/raft
            runuser -u postgres -- patroni patroni.yaml &
            eventually 'timeout 60 patronictl list | grep "Leader.*running"'
            psql -h db1 -U postgres -c 'create table orders (id int)'`,
          after: `eventually 'grep ignore_slots /var/lib/postgresql/15/main/patroni.dynamic.json'`,
        },
        {
          at: '--finish',
          values: { 'ssh db1 sudo -u postgres': 'runuser -u postgres --' },
          after: WRITES,
        },
      ],
    },
  ],
};
