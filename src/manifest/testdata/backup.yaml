cluster: shop
engine: { version: 16 }
hosts: { h1: 127.0.0.1 }
groups:
  nowhere:
    storage: local
    backup: { full: 02:30, timezone: Beijing, keep: {}, compression: gzip, verify: { sql: [] } }
    members: { n1: primary }
  elsewhere:
    storage: local
    archive: /srv/wal
    backup: { to: /srv/backups, incremental: daily 02:30, keep: { day: 14 }, full: never }
    settings: { summarize_wal: off }
    sharding: { datanodes: [dn1] }
    members: { n2: primary }
  dn1:
    storage: local
    backup: { to: 'gs://backups', keep: 14 }
    members: { n3: primary }
