"""A bug report for TiKV's issue tracker: a text in Markdown, and an archive.

Both are made from a cleaned copy of the run folder. What the copy lacks can therefore reach neither the text, nor the
story, nor the compressed data inside ``report.html``.
"""
