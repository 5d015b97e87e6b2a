# yaml-language-server: $schema=../../schema/pgorbit.schema.json
cluster: shop

# The addresses are the names of the services in compose.yaml.
hosts:
  h1: h1
  h2: h2
  h3: h3

groups:
  main:
    storage: local
    router: { rw: 6432, ro: 6433, split: 6434 }
    backup:
      to: /var/lib/pgorbit-backups/shop
      full: daily 02:30
      keep: { days: 7 }
    members:
      n1: { host: h1, role: primary, port: 5433 }
      n2: { host: h2, role: replica, port: 5433 }
      n3: { host: h3, role: replica, port: 5433 }
