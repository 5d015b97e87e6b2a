cluster: shop
hosts: { h1: 127.0.0.1 }
volumes:
  main: { ceph: { pool: databases }, size: 10GB }
  sizeless: { ceph: { pool: databases } }
  mixed: { ceph: { pool: databases }, size: 10GB, path: /srv/mixed, host: h1 }
  odd: { ceph: { pool: a/b, user: client.pgorbit, conf: '/etc/my ceph.conf' }, size: 10GB }
groups:
  main:
    volume: main
    wal: /srv/wal
    members:
      n1: primary
      s1: { role: standby, volume: main }
