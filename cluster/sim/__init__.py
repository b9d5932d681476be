"""PD and TiKV in one process, on virtual time, from one seed. Start at ``cluster.py``.

This simulation is correct; the planted bugs in ``bugs/`` replace some of its functions during a run. One seed must give
one history. So code here takes the time from its event loop and random numbers from named streams. It computes with
integers, and never depends on the order of a set.
"""
