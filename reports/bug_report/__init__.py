"""A bug report for TiKV's issue tracker: a text in Markdown, and an archive.

Both are made from a cleaned copy of the run folder. What the copy lacks can therefore reach neither the text, nor the
story, nor the compressed data inside ``report.html``.

A new file reaches the archive only if ``clean_copy.py`` names it, or a check declares it as its record. A new field
that quotes a server belongs in ``redaction.py``.
"""
