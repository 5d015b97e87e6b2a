# yaml-language-server: $schema=../schema/pgorbit.schema.json
#
# One writer and two readers on one shared volume, and a standby on storage of its own: what PolarDB calls a disaster
# recovery node. It follows without a vote and never takes over by itself.
#
#     cp examples/standby.yaml . && pgorbit up standby.yaml
#     pgorbit drill s1                    rehearse a disaster on a copy of it
#     pgorbit promote s1 --as shop-dr     make it a cluster of its own
cluster: shop

# Each runs an agent. All are this machine here; the standby's host belongs elsewhere.
hosts:
  h1: 127.0.0.1
  h2: 127.0.0.1
  far: 127.0.0.1

volumes:
  main: ./shop-volume

groups:
  main:
    storage: shared
    volume: main
    settings:
      shared_buffers: 128MB
      # A standby that is away for long must not fill the volume with WAL: beyond this it is copied anew.
      max_slot_wal_keep_size: 4GB
    members:
      n1: { host: h1, role: primary }
      n2: { host: h2, role: replica }
      n3: { host: h2, role: replica }
      # Its data and WAL come from a replica, at no more than 50 MB a second; in the home of its agent unless it has a `path`.
      s1: { host: far, role: standby, source: replica, rate: 50MB }
