"""What all commands with many runs show: the outcomes of trials, their findings, and output for CI.

Each trial returns the ``RunOutcome`` of ``trial.py``. ``findings.py`` prints the list of findings of every search.
"""
