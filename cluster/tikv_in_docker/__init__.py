"""TiKV in Docker. Only this package knows both ``tikv`` and ``hosts.docker``.

Start at ``cluster.py``. ``DockerCluster`` builds on ``abilities.py``, which builds on ``containers.py``. Faults of
clocks and disks need an engine on this machine. With ``--nemesis raft``, the stores call each other through the relay,
a Raft proxy; see ``cluster/tikv/faults/raft_relay.py``.

``images.py`` makes images of the user's builds. ``kept_data.py`` copies the servers' data out, and ``restore.py``
starts a cluster from such a copy. ``coverage.py`` collects a store's counters before its container is removed.
"""
