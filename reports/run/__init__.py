"""The report on one run or history: its page, its screens and its JSON.

``document.py`` builds what a terminal prints, from ``notes.py``, ``facts.py`` and the sections of the capabilities.
``html.py`` puts the same warnings and sections on the page, beside the timeline, the plots and the story. Whatever the
screen omits must be on the page. ``story.py`` builds the story of the leading anomaly from ``reports/story/``.
"""
