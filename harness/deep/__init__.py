"""``--deep`` and ``--value-size``: long values, and garbage collection during the run.

Start at ``feature.py``. ``safe_point.py`` keeps garbage collection below all operations, ``padding.py`` makes the
values long, and ``cold_keys.py`` and ``lone_key.py`` test old data beside the workload.

On two cores the CPU limits the load, so a deep run saves it: churn keeps the regions few, moves share their questions
to PD, stores probe less and log whole lines, and metrics are read rarely. The clients and the Raft proxy each use at
most half of the cores. More clients add CPU time and no transfers. A stalled region keeps its share of the clients
(``workloads/parts/spread_load.py``), because a bug shows in the region that a fault disturbs.
"""
