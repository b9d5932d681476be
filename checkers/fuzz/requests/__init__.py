"""Judges programs of single requests: one build by TiKV's promises, and two builds by their differences.

Start at ``judge.py``. ``history.py`` derives what has committed, and ``state.py`` the locks before each request. Both
use only the store's own answers, and never ``cluster/request_model/``. ``differences.py`` compares two builds.
"""
