"""Reads the histories of other tools: EDN, JSON, Jepsen's text, and spreadsheets.

Start reading at ``loading.py``. The module of a format only produces records; ``words.py`` and ``names.py`` give them
their meaning. A guess never decides a verdict: if a file contradicts a documented default, the result is unknown or a
refusal that names the option to use. These readers get only bug fixes, and no new dialect or guess.
"""
