"""The executor carries out the steps of a schedule, and reports the outcome of each.

Start at ``executor.py``. It asks a ``Policy`` how long a step waits, how often it is tried, and when it is undone.
``drawn.py`` has the policy for faults that a seed has drawn, and ``written.py`` that for faults that a person wrote.
"""
