"""What people see of a drill, and of two drills compared.

``result.py`` is the content of ``drill.json``. ``columns.py`` says all about each column. ``summary.py`` sums up the
repeats, ``lines.py`` puts them into words, and ``views.py`` and ``comparison.py`` build the documents. No figure may
say more than the record proves, and an unknown figure must never look like zero.
"""
