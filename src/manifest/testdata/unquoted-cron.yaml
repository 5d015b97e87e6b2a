cluster: shop
hosts: { h1: 127.0.0.1 }
groups:
  main:
    storage: local
    backup:
      to: /srv/backups
      full: */30 * * * *
      incremental: * * * * *
    members: { n1: primary }
