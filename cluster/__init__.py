"""Clusters to test, simulated and real, behind one interface. Start at ``api/``.

A run needs only the protocol ``Cluster``; all else is an optional field of ``Facilities``. A real cluster of ours has
three layers. Each adds abilities, and ``CombinedFaults`` presents them as ``Faults``:

- ``HostCluster`` in ``hosts/`` needs a ``Host`` for each node, and adds ``Processes`` and ``Network``.
- ``TikvCluster`` in ``tikv/`` needs hosts with the roles ``pd`` and ``tikv``, and adds ``Leaders`` and ``Regions``.
- ``DockerCluster`` in ``tikv_in_docker/`` needs a Docker engine, and adds ``Membership``, ``Clocks`` and ``Disks``.

A user's cluster has none of these layers; see ``tikv_on_hosts/``. ``tests/contract/`` tests simulated and real alike.
"""
