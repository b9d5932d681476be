"""Clients of a real TiKV cluster: implementations of ``cluster.api.Store`` with different client libraries.

A driver is a program that makes the calls of one library, by docs/driver-protocol.md. The pinned client-go
(``client_go/``) is a driver that also does the harness's own work. A run with any other driver has both::

    client process --- workload ---> driver ---> tap ---> PD and stores
                   --- own work ---> pinned client-go (the tap runs in its process)

``driver/`` speaks the protocol, and restarts a failed driver. ``tap/`` compares the library's answers with what the
tap, a client proxy, saw. It records the facts of each accusation, and ``checkers/library/`` judges them again.
In ``harness/``, ``run/chosen_driver.py`` builds the driver, ``features/driver_limits.py`` refuses what the driver
lacks, and ``workers/own_work.py`` decides which client carries out an operation.
"""
