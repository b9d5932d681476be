"""The result of ``fuzz`` with its verdict (``result.py``), and its screen, page and tests for CI (``views.py``)."""
