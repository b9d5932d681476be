"""Checks histories and stored runs. Nothing here starts or needs a cluster.

``check_run`` in ``whole_run.py`` checks the parts of a stored run: one history, or each epoch and then the whole.
``Check`` in ``one_history.py`` assembles the checkers. ``findings.py`` turns the results into findings for campaigns.

The history of another tool has no workload. So ``files.py`` takes its checkers from ``checkers/kinds.py``, and
``readings.py`` checks each way in which the file can be read. An anomaly under every reading stays invalid.
"""
