"""A model of one TiKV store in memory, which answers the requests of ``harness/records/fuzz/requests.py``.

The generator of programs learns from it which locks a client will meet, and tests use it in place of TiKV. It never
decides a verdict. ``store.ModelStore`` joins one class for each group of calls. A subclass can plant a bug.
"""
