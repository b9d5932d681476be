"""What a run can have beyond its phases. ``harness.feature`` is the interface, and ``catalogue`` the list.

Small features are files here, and a larger one is ``harness/NAME/feature.py``. A feature may import a small one.

A feature sees the run through ``Run``, which is read-only. Where the plan or a checker must behave differently, the
feature provides a service of ``harness.feature.services``. Epochs also change the format of the run folder, and
``--known`` a field of the results, so readers must know both.
"""
