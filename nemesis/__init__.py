"""The faults that a run injects into the cluster: their kinds, their schedule, and how they are undone.

Start at ``fault.py`` and ``effects/base.py``. A fault draws its plan, and finds its targets and effects. It names the
abilities and roles that it needs, and the nemesis leaves out what a cluster cannot have. ``executor/`` decides when
each step of the schedule begins and ends, and ``client.py`` performs its operations through ``cluster.api.Faults``.

An effect applies, verifies and undoes itself, also from the journal after a crash. It lies beside its fault, or in
``effects/`` if several faults use it. ``active_faults.py`` handles effects that overlap on one resource, and restarts
that reset the clocks.

``scenario_faults.py`` reads the faults of a scenario, ``steps.py`` orders them, and ``waits.py`` carries out their
waits. ``targets.py`` says which targets a plan can have, and ``sides.py`` which links. ``tidb_schedule.py``
draws the faults of TiDB servers.

Each fault has a row in ``harness/history/fault_table.py`` with what checkers, reports and searches must know, such as
the exits that it excuses. If a fault limits or ignores a value of a scenario, ``scenario_notes.py`` must say so.
"""
