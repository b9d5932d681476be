"""The report on one run or history: its page, its screens and its JSON. Start at ``html.py``.

``screen.py`` prints the first screen, and ``--details`` prints ``details.py`` instead. Whatever qualifies a verdict
must be a ``notice`` on that screen, and whatever the screen omits must be in the page. ``story.py`` builds the story of
the leading anomaly from the parts in ``reports/story/``.
"""
