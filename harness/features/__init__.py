"""What a run can have beyond its phases. ``harness.feature`` is the interface, and ``catalogue`` the list.

Small features are files here, and a larger one is ``harness/NAME/feature.py``. A later feature in the catalogue wraps
the earlier ones. If their order changes, the same seed may give another history.

A feature sees the run through ``Run``, which is read-only. Where the plan or a checker must behave differently, the
feature sets a field of ``Settings``. Other code must not read its options. Epochs also change the format of the run
folder, and ``--known`` a field of the results, so readers must know both.
"""
