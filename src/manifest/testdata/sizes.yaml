cluster: shop
hosts: { h1: 10.0.0.1, h2: 10.0.0.2 }
volumes: { main: { path: ./a, size: 10X }, b: { path: ./b, size: 100MB }, c: { path: ./c, size: 10 }, d: { path: ./a/, driver: zfs } }
groups:
  main:
    volume: main
    members:
      n1: { host: h1, role: primary }
