"""What all commands with many runs share. Such a command is a ``Source`` of trials, and a view of their outcomes.

Start at ``loop.py``, which gives trials to workers, and handles the limits, the signals and the saving of tallies.

- ``trial.py`` turns a run into a ``RunOutcome``. ``announcements.py`` says what planned runs will test.
- ``suite.py`` makes a command from named trials and their limits (``parts.py``), which ``suite_runner.py`` carries out.
  ``seeds.py`` is the suite of ``run --seeds``.
- ``workers.py`` provides local processes (``processes.py``) or the workers of dask.
- ``job_plan.py`` and ``jobs.py`` divide one Docker engine into slots (``harness/system/slot.py``) for ``--jobs``.
- ``overlap.py`` lets a single job start its next cluster while a trial is checked.
- ``tally.py`` has the saved state of a search, which ``--resume`` reads.

``harness/core/finding.py`` defines a finding, and ``harness/check/findings.py`` derives the findings of a run.
"""
