"""The check for stalls: probes whether the cluster serves, and finally waits until its regions and locks are at rest.

A *probe* is one request, and a *sweep* is the probes that run at the same time. ``settle`` is the operation that ends a
run; its *first look* writes nothing, because a write can cure a stall. Stored results name the checker of the probes
``progress``, and the checker of that operation ``settling``. docs/checks.md#stalls is the manual.

Start at ``feature.py``. ``prober.py`` runs the sweeps, ``watch.py`` chooses the probes beside the workload, and
``steps.py`` has the steps of ``settle``. The probes reach real and simulated servers through ``cluster/api/stalls.py``.
``takeovers.py`` is a second, smaller check for drills and labs: it sends no probe; see ``elections.py``.
This package only records; ``checkers.stalls`` judges. An effect of a fault excuses every stall unless it states its
``harm``.
"""
