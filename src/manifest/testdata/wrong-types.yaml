cluster: shop
hosts: { h1: 10.0.0.1, h2: 10 }
volumes: { main: ./volume }
groups:
  main:
    volume: main
    storage: 1
    settings: [shared_buffers]
    members:
      n1: [h1, primary]
      n2: { host: 2, role: true, port: "54e3" }
      n3:
