# yaml-language-server: $schema=../schema/pgorbit.schema.json
#
# A storage machine, one writer and two readers: PolarDB's deployment on a shared block device, on ordinary
# PostgreSQL. The four machines there (172.25.9.67 to .70) are four addresses of this one, so that the file works as
# it is. It needs root, and the packages nbdkit, libnbd-bin, xfsprogs and btrfs-progs.
#
#     cp examples/shared-network.yaml . && pgorbit up shared-network.yaml
#     pgorbit add replica              scale out: the storage host clones an image, no table crosses the network
#     pgorbit remove n3                scale in: its image and its replication slot go with it
cluster: shop

engine: { kind: postgres, version: 18 }

# Each host runs one agent.
hosts:
  storage: 127.0.0.21
  rw: 127.0.0.22
  ro1: 127.0.0.23
  ro2: 127.0.0.24

# The storage host keeps a disk image for each member, and exports it by NBD with TLS to that member's host only.
# On a real storage machine, omit `size`, and name a folder on btrfs or XFS, such as /srv/pgorbit.
volumes:
  main: { host: storage, path: ./shop-volume, size: 4GB }

groups:
  main:
    # A commit is acknowledged when its WAL is on the storage host's disk, from where a promotion replays it.
    volume: main
    settings:
      max_connections: 200
      shared_buffers: 256MB
      max_wal_size: 512MB
      log_checkpoints: on
    members:
      n1: { host: rw, role: primary }
      n2: { host: ro1 }
      n3: { host: ro2 }
