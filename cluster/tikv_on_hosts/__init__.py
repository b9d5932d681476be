"""A TiKV that belongs to the user, on hosts that faults may touch: those of a hosts file, or pods in Kubernetes.

``ClusterWithHosts`` in ``cluster.py`` adds faults to such a cluster. Every change of a node is a job with a lease, so
it undoes itself if the harness dies. Lasting faults never overlap here, so no rule of one fault depends on another.
"""
