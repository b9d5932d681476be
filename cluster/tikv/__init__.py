"""A real TiKV: PD's API, readiness, upgrades, configuration and the clients. It does not know how nodes are reached.

Start at ``cluster.py``. ``setup/`` makes the configuration of each new server. ``releases.py`` names the first release
that has each setting, call and failpoint.

The regions of ``--preload`` lie after all keys of a run, so code that goes through all regions must stop at
``Access.end_key``.
"""
