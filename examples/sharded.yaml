# yaml-language-server: $schema=../schema/pgorbit.schema.json
#
# A sharded cluster as in Postgres-XC: a gtm, two coordinators, and three datanodes with a replica each. All servers are
# ordinary PostgreSQL servers. Here three addresses of this machine stand for three machines.
#
#     cp examples/sharded.yaml . && pgorbit up sharded.yaml
#     pgorbit psql
#     create table orders (id int primary key, item text) distribute by hash(id);
cluster: xc

engine: { kind: postgres, version: 18 }

hosts:
  pg1: 127.0.0.21
  pg2: 127.0.0.22
  pg3: 127.0.0.23

groups:
  # The gtm knows all definitions, and which transactions are committed. Clients can use any of its coordinators.
  gtm:
    storage: local
    sharding:
      datanodes: [dn1, dn2, dn3]
      coordinators:
        co1: { host: pg1, port: 24076 }
        co2: { host: pg2, port: 24077 }
    members:
      gtm1: { host: pg1, role: primary, port: 6666 }
      gtm2: { host: pg2 }
      gtm3: { host: pg3, role: logger }

  # Each datanode has a part of the rows. If its primary fails, its replica takes over. The logger keeps a third copy of
  # the newest WAL, so that no acknowledged commit is lost.
  dn1:
    storage: local
    members:
      dn1a: { host: pg1, role: primary, port: 24071 }
      dn1b: { host: pg2, port: 34071 }
      dn1c: { host: pg3, role: logger }
  dn2:
    storage: local
    members:
      dn2a: { host: pg2, role: primary, port: 24072 }
      dn2b: { host: pg3, port: 34072 }
      dn2c: { host: pg1, role: logger }
  dn3:
    storage: local
    members:
      dn3a: { host: pg3, role: primary, port: 24073 }
      dn3b: { host: pg1, port: 34073 }
      dn3c: { host: pg2, role: logger }
