# A manifest for TiDB Operator 1.6:
#     quorumquake run bank --cluster docker --topology tidb-cluster.yaml --dry-run
apiVersion: pingcap.com/v1alpha1
kind: TidbCluster
metadata:
  name: ledger
spec:
  version: v8.5.8
  pd:
    replicas: 3
    config: |
      [replication]
      location-labels = ["topology.kubernetes.io/zone", "kubernetes.io/hostname"]
      isolation-level = "topology.kubernetes.io/zone"
  tikv:
    replicas: 12
    config: |
      [storage.block-cache]
      capacity = "24GB"

      [raftstore]
      apply-pool-size = 4
      hibernate-regions = false
  tidb:
    replicas: 2
