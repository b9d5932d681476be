"""Runs on SQL databases and on HTTP services. ``harness.tested_system`` loads these modules by name.

The methods of ``SystemUnderTest`` describe TiKV, and another system overrides those in which it differs. ``sql.py``
serves ``--cluster`` with the URL of a database, whose ``Store`` is in ``cluster/sql/``. ``service.py`` serves
``--target``, with ``cluster/http/``. Client processes open the stores of such a system from a ``StoreRecipe``.
These systems get only bug fixes. ``tests/project/test_other_systems.py`` runs the bank without their modules.
"""
