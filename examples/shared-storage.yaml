# yaml-language-server: $schema=../schema/pgorbit.schema.json
#
# One writer and two readers on one shared copy of the data: what a deployment of PolarDB on a shared block device
# makes by hand, on ordinary PostgreSQL. There three machines compute (172.25.9.68 to .70); here three addresses of
# this one do, so that the file works as it is.
#
#     cp examples/shared-storage.yaml . && pgorbit up shared-storage.yaml
#     pgorbit add replica              scale out: a new node clones the volume, nothing is copied
#     pgorbit remove ro2               scale in: its replication slot goes with it
cluster: shop

engine: { kind: postgres, version: 18 }

# The machines that compute. Each runs one agent.
hosts:
  pg1: 127.0.0.11
  pg2: 127.0.0.12
  pg3: 127.0.0.13

# What PFS on a shared block device is there: one file system for all members, which clones files instead of copying.
# `driver: auto` takes the best that the folder's file system can do: btrfs or XFS clone; elsewhere members are copies,
# and `pgorbit status` says so. As root, `size: 20GB` makes a btrfs volume in an image file.
volumes:
  main:
    path: ./shop-volume
    driver: auto
    # size: 20GB

groups:
  main:
    storage: shared
    # A commit is acknowledged when the primary's WAL is on the volume, where a promotion replays it from.
    volume: main
    # The same on all members, as in postgresql.conf. Listening addresses, replication slots, primary_conninfo and
    # pg_hba.conf, written by hand on each node there, are pgorbit's task here. There, on 32 GB of memory:
    # max_connections 1000, shared_buffers 8GB, maintenance_work_mem 1GB, max_wal_size 16GB, min_wal_size 1GB.
    settings:
      max_connections: 200
      shared_buffers: 256MB
      maintenance_work_mem: 64MB
      max_wal_size: 1GB
      random_page_cost: 1.1
      tcp_keepalives_idle: 60
      tcp_keepalives_interval: 10
      tcp_keepalives_count: 10
      log_checkpoints: on
      log_lock_waits: on
      log_statement: ddl
      log_timezone: Asia/Shanghai
      timezone: Asia/Shanghai
    # rw and ro are accepted words for primary and replica. Exactly one writes.
    members:
      rw: { host: pg1, role: rw, port: 5432 }
      ro1: { host: pg2, role: ro, port: 5432 }
      ro2: { host: pg3, role: ro, port: 5432 }
