# A cluster to try pgorbit with: one primary and 2 read-only replicas on one volume.
# To change it, edit this file and run `pgorbit up` with it again: pgorbit shows the differences, then applies them.
cluster: demo

# The major version of PostgreSQL. If it is not installed, the one that is included in pgorbit is used.
engine: { kind: postgres, version: 18 }

# Health checks for load balancers, and metrics for Prometheus. They need no login, and can change nothing.
monitoring: true

# Each host runs an agent. Here all hosts are on this machine; in a real cluster each has its own address.
hosts:
  h1: 127.0.0.1
  h2: 127.0.0.1
  h3: 127.0.0.1

# Where the data are stored. `driver: auto` uses the best method that the file system supports: btrfs and XFS clone
# a member instantly and share equal blocks; elsewhere data are copied. `size: 10GB` (as root) creates the volume in a file.
volumes:
  main: { path: "./volume", driver: auto }

groups:
  main:
    storage: shared
    volume: main
    # One address for clients, which stays the same when the primary changes.
    router: true
    # PostgreSQL settings as in postgresql.conf, for every member.
    settings:
      shared_buffers: 128MB
    # Exactly one member is the primary. To add a replica, add a line here or run: pgorbit add replica
    members:
      n1: { host: h1, role: primary }
      n2: { host: h2, role: replica }
      n3: { host: h3, role: replica }
