# Two sites with DR Auto-Sync:
#     quorumquake drill --cluster docker --topology two-sites.yaml --only first-site-lost,second-site-lost
component_versions:
  tikv: v8.5.8
  pd: v8.5.8

server_configs:
  pd:
    replication.location-labels: [site, host]
    replication-mode:
      replication-mode: dr-auto-sync
      dr-auto-sync:
        label-key: site
        primary: east
        dr: west
        primary-replicas: 2
        dr-replicas: 1
        wait-store-timeout: 30s

pd_servers:
  - host: 192.0.2.11
  - host: 192.0.2.12
  - host: 192.0.2.21

tikv_servers:
  - host: 192.0.2.11
    config: { server.labels: { site: east, host: e1 } }
  - host: 192.0.2.12
    config: { server.labels: { site: east, host: e2 } }
  - host: 192.0.2.21
    config: { server.labels: { site: west, host: w1 } }
  - host: 192.0.2.22
    config: { server.labels: { site: west, host: w2 } }
