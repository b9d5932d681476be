"""Long runs: they go on with fresh keys in each epoch, and are checked while they go on.

An epoch is a segment of a long run, with its own keys and history. Start at ``chain.py``, which moves the load from one
epoch to the next. ``upkeep.py`` has the set-ups and the reads of old epochs, and ``feature.py`` starts the checks.
Epochs change the format of the run folder, so its readers must know both formats.
"""
