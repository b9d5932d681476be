"""The report on one run or history: its page, its screens and its JSON.

``document.py`` builds what a terminal prints, from ``notes.py``, ``facts.py`` and the sections of the capabilities.
``html.py`` puts the same warnings, facts and sections on the page. ``body.py`` adds the proofs, the timeline and the
tables of ``sections.py``. Whatever the screen omits must be on the page.
``story.py`` builds the story of the leading anomaly from ``reports/story/``.
"""
