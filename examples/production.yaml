# yaml-language-server: $schema=../schema/pgorbit.schema.json
#
# Three machines, any one of which may be lost, with a router on each. docs/guide/production.md explains it.
cluster: shop
engine: { bin: /usr/lib/postgresql/17/bin }
monitoring: true

hosts:
  h1: db1.lab
  h2: db2.lab
  h3: db3.lab

groups:
  main:
    storage: local
    memory: auto
    router: { rw: 6432, ro: 6433, split: 6434 }
    backup:
      to: /mnt/backups/shop
      full: sunday 02:30
      incremental: daily 02:30
      keep: { days: 14, monthly: 12 }
      verify: saturday 04:00
    members:
      n1: { host: h1, role: primary, port: 5433 }
      n2: { host: h2, role: replica, port: 5433 }
      n3: { host: h3, role: replica, port: 5433 }
