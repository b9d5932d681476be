"""The building blocks of all output on a terminal: safe text, paragraphs, the first screen, and progress.

``first_screen.py`` keeps the end of each run and search within one screen.
"""
