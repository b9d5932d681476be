"""``quorumquake qualify``: may we deploy this release? A gate with a required core, further steps and a firm budget.

``plan.toml`` is the shipped gate file, and ``file.py`` reads and writes it. ``steps.py`` makes the steps from the parts
of other suites, and ``agenda.py`` decides which of them begin, and remembers those that have ended. ``result.py``
decides, with the ``differences.py`` from the user's cluster. ``reports/qualify/`` has the page.
"""
