# yaml-language-server: $schema=../schema/pgorbit.schema.json
#
# One writer and two readers on one Ceph image: PolarDB's deployment on distributed block storage, on ordinary
# PostgreSQL. No machine holds anything that can't be thrown away. The three machines are three addresses of this
# one, so that the file works as it is. It needs root, and the packages ceph-common, qemu-utils, qemu-block-extra,
# libnbd-bin and xfsprogs.
#
#     npm run ceph                     in a second terminal: a Ceph to try it with (needs ceph-mon and ceph-osd)
#     cp examples/ceph.yaml . && pgorbit up ceph.yaml
#     pgorbit add replica              a snapshot and an overlay: nothing is copied
#     pgorbit switchover               the image moves to another machine
cluster: shop

engine: { kind: postgres, version: 18 }

hosts:
  h1: 127.0.0.31
  h2: 127.0.0.32
  h3: 127.0.0.33

# With your own Ceph, `conf` is /etc/ceph/ceph.conf. `size` is that of the image, which takes only what is written.
volumes:
  main: { ceph: { pool: databases, conf: ./ceph/ceph.conf, user: pgorbit }, size: 4GB }

groups:
  main:
    volume: main
    members:
      n1: { host: h1, role: primary }
      n2: { host: h2 }
      n3: { host: h3 }
