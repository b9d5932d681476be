"""What all commands with many runs show: the outcomes of trials, and their findings.

Each trial returns the ``RunOutcome`` of ``trial.py``, and ``conclusion.py`` has the verdicts on several trials.
``suite.py`` builds the document from both. ``findings.py`` has the notes on the findings of every search.
"""
