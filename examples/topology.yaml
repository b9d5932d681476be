# Five replicas in three zones, each on a host of its own:
#     quorumquake run bank --cluster docker --topology topology.yaml --deep --nemesis deep,zone-loss --time-limit 5m
global:
  user: tidb
  deploy_dir: /tidb-deploy
  data_dir: /tidb-data

component_versions:
  tikv: v8.5.8
  pd: v8.5.8

server_configs:
  pd:
    replication.max-replicas: 5
    replication.location-labels: [zone, host]
    replication.isolation-level: host
  tikv:
    storage.block-cache.capacity: 48GB
    readpool.unified.max-thread-count: 24
    raftstore:
      store-pool-size: 4
      apply-pool-size: 4
      hibernate-regions: false
    raft-engine.dir: /nvme1/raft-engine
    rocksdb.defaultcf.compression-per-level: [no, no, lz4, lz4, lz4, zstd, zstd]

pd_servers:
  - host: 192.0.2.11
  - host: 192.0.2.21
  - host: 192.0.2.31

tikv_servers:
  - host: 192.0.2.11
    config: { server.labels: { zone: east, host: e1 } }
  - host: 192.0.2.12
    config: { server.labels: { zone: east, host: e2 } }
  - host: 192.0.2.13
    config: { server.labels: { zone: east, host: e3 } }
  - host: 192.0.2.21
    config: { server.labels: { zone: west, host: w1 } }
  - host: 192.0.2.22
    config: { server.labels: { zone: west, host: w2 } }
  - host: 192.0.2.23
    config: { server.labels: { zone: west, host: w3 } }
  - host: 192.0.2.31
    config: { server.labels: { zone: north, host: n1 } }
  - host: 192.0.2.32
    config: { server.labels: { zone: north, host: n2 } }
  - host: 192.0.2.33
    config:
      server.labels: { zone: north, host: n3 }
      server.grpc-compression-type: gzip

tidb_servers:
  - host: 192.0.2.10

monitoring_servers:
  - host: 192.0.2.10
