# yaml-language-server: $schema=../schema/pgorbit.schema.json
#
# A second site: a whole cluster as the standby of another (examples/three-node.yaml is the cluster `three`). Its group has the
# name of the one that it copies; storage, commit, hosts and members are its own.
#
#     cp examples/three-node.yaml . && pgorbit up three-node.yaml
#     cp examples/site-b.yaml . && pgorbit up site-b.yaml
#     pgorbit site switchover --cluster three      hand over to it, and back by the same command
cluster: three-b
standby_of: three

# Each runs an agent. All are this machine here; they belong elsewhere.
hosts:
  b1: 127.0.0.1
  b2: 127.0.0.1

groups:
  main:
    storage: local
    settings:
      shared_buffers: 128MB
      # While the other site is away its slot keeps WAL, up to this much; beyond it that site is copied anew.
      max_slot_wal_keep_size: 16GB
    members:
      # Follows the other site's primary; the others follow this one.
      n1: { host: b1, role: primary }
      n2: { host: b2, role: replica }
