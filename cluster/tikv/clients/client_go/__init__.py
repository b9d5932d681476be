"""The client library client-go, which TiDB and most applications use, behind the interface of ``cluster.api``.

client-go runs in a process of its own. Its program (``cluster/go/``) is built at the first use (``build``). Each
process that uses client-go starts one, for all its clients (``store``). It is a driver (package ``driver``) with
further operations (``protocol``).
"""
