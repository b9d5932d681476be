"""What people see of a drill: its table on the terminal and on pages, and two drills compared.

``result.py`` is the content of ``drill.json``, and ``summary.py`` sums up the repeats. ``figures.py`` rounds each
figure, and ``lines.py`` puts the rows into words for both ``screen.py`` and ``page.py``. No figure may say more than
the record proves, and an unknown figure must never look like zero.
"""
