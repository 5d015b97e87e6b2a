cluster: shop
hosts: { storage: 10.0.0.1, other: 10.0.0.2, rw: 10.0.0.3 }
volumes:
  main: { host: storage, path: /srv/pgorbit }
  elsewhere: { host: other, path: /srv/pgorbit }
  twice: { host: storage, path: /srv/pgorbit }
  misspelt: { host: storge, path: /srv/third }
groups:
  main:
    volume: main
    members:
      n1: { host: rw, role: primary }
      s1: { host: rw, role: standby, volume: elsewhere }
      s2: { host: rw, role: standby, path: /srv/pgorbit/s2 }
      s3: { host: storage, role: standby, path: /srv/pgorbit/s3 }
