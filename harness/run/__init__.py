"""One run, from its options to its exit code. Start reading at ``run.py``.

``live.py`` has the steps that need the cluster, and ``phases.py`` the operations. ``held_cluster.py`` keeps servers in
Docker running until after the check, so that features can save evidence. By then no server can change the verdict.

The options flow one way, in ``plan.py``. ``spec_of`` combines the command line, the TOML file and the defaults, and
replaces ``--nemesis all`` or ``deep`` by the faults that the cluster offers; for new servers, ``servers.py`` reads
``--topology`` once. The run saves this ``RunSpec`` as ``spec.json``, and ``plan_run`` makes a ``Plan`` from it.
Users' programs and ``replay`` may change a spec between the two. So the code that makes clusters, loads and schedules
takes ``RunOptions``, which has no derived field.

Only the ``Plan`` has the command that starts a driver. Options from a file must pass ``without_programs``.
"""
