"""Servers on real nodes: how to reach a node, and the faults that then work for any server. It does not know TiKV.

Start at ``host.py`` and ``cluster.py``. Our own nodes are in ``docker/``, and the user's in ``inventory/`` and
``pods/``. ``docker/memory_plan.py`` decides whether stores run from an image without debug information. Only their
containers get that image; ``DockerHost.image`` stays the original.
"""
