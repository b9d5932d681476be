"""Judges a client library behind a driver, and decides whether it or TiKV is to blame for an anomaly.

During a run, ``cluster/tikv/clients/tap/`` and ``cluster/go/audit/`` accuse the library, and record the facts.
``review.py`` judges these facts again, and withdraws an accusation that they do not support. So each rule exists twice,
and must change in both places: there, and in ``call_rules.py`` or ``breach_rules.py``.
"""
