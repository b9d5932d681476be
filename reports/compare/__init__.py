"""The result of ``compare``, and how it is shown.

``differences.py`` decides whether B is worse than A, and ``change.py`` judges each number. ``result.py`` holds the
result, and ``views.py`` shows it on the terminal and as a page.
"""
