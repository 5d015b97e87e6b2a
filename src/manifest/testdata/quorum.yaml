cluster: shop
hosts: { h1: 10.0.0.1, h2: 10.0.0.2 }
volumes: { main: ./volume, far: /mnt/far }
groups:
  alone:
    storage: local
    commit: quorum
    members:
      a1: { host: h1, role: primary }
      a2: { host: h2, role: standby }
  wish:
    storage: local
    commit: quorum
    preferred_primary: w3
    members:
      w1: { host: h1, role: primary }
      w2: { host: h2, role: logger }
      w3: { host: h2, role: standby }
  typo:
    volume: main
    preferred_primary: t12
    members:
      t11: { host: h1, role: primary }
      t21: { host: h2, role: replica }
  torn:
    storage: local
    without_majority: run
    members: { r1: { host: h1, role: primary }, r2: { host: h2 } }
  times:
    volume: main
    election_timeout: 200ms
    election_delay: 5
    join_lag: 16
    membership_timeout: soon
    without_majority: wait
    logger: { keep: 9GB, purge: yep, packet: 4kB, kep_for: 1h }
    members: { m1: { host: h1, role: primary } }
  full:
    volume: main
    logger:
      keep: 10GB
    members: { f1: { host: h1, role: primary } }
  quick:
    storage: local
    commit: quorum
    settings: { synchronous_commit: local }
    members: { q1: { host: h1, role: primary }, q2: { host: h2 } }
