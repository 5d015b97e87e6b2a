# yaml-language-server: $schema=../schema/pgorbit.schema.json
#
# Three voters, two copies of the data: a primary, a replica, and a logger that stores WAL alone. Each has storage of
# its own, and a commit is acknowledged when two of the three have it on disk, so that any one may be lost: what a
# three-node deployment of PolarDB (DMA) makes by hand, on ordinary PostgreSQL.
#
#     cp examples/three-node.yaml . && pgorbit up three-node.yaml
#     pgorbit add replica          a second reader, with a vote
#     pgorbit add standby          a far copy without one
cluster: three

# Each runs an agent. All are this machine here; give each the address of a machine of its own.
hosts:
  h1: 127.0.0.1
  h2: 127.0.0.1
  h3: 127.0.0.1

groups:
  main:
    storage: local
    # One address for clients, which also understands `alter system dma`.
    router: true
    settings:
      shared_buffers: 128MB
    # `leader`, `follower`, `learner` and `datamax` are accepted words for primary, replica, standby and logger.
    # With three voters, a commit is acknowledged when two of them have it.
    members:
      n1: { host: h1, role: primary }
      n2: { host: h2, role: replica }
      n3: { host: h3, role: logger }
