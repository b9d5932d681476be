"""Any client library behind the interface of ``cluster.api``, through a driver: a program that makes its calls.

``protocol`` has the messages. ``group`` runs the program, and ``process`` supervises it. Each process of the harness
starts one driver for all its clients (``store``, ``transactions``).
"""
