# The smallest cluster that survives the loss of a zone, with TiDB on top:
#     quorumquake qualify --topology three-zones.yaml --version v8.5.8 --budget 40m
server_configs:
  pd:
    replication.location-labels: [zone]

pd_servers:
  - host: 192.0.2.11
  - host: 192.0.2.21
  - host: 192.0.2.31

tikv_servers:
  - host: 192.0.2.11
    config: { server.labels: { zone: east } }
  - host: 192.0.2.21
    config: { server.labels: { zone: west } }
  - host: 192.0.2.31
    config: { server.labels: { zone: north } }

tidb_servers:
  - host: 192.0.2.11
  - host: 192.0.2.21
