"""The live page of a lab and of ``--watch``. It holds no data: its scripts poll the command that serves it.

Start reading at ``scripts/main.js``. ``scripts/types.d.ts`` mirrors ``harness/records/live.py`` and ``orders.py``.
"""
