cluster: shop
hosts: { h1: 127.0.0.1 }
groups:
  main:
    storage: local
    preferred_primary: n2
    members:
      n1: { role: primary, promote: false }
      n2: { promote: off }
      n3: { reads: never }
      s1: { role: standby, reads: false }
      n4: { tags: { zone: east, nofailover: true, noloadbalance: true } }
