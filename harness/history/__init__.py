"""Histories: recorded, stored as columns, and read in several formats.

Start reading at ``history.py``. ``recorder.py`` writes a history so that a kill at any moment leaves a valid one, and
``reader.py`` validates every line. ``run_folder.py`` names the files of a run. ``fault_table.py`` has a row for each
fault, with what checkers, reports and searches must know of it, such as which exits of servers it excuses.
A run on TiKV never loads ``importers/``, because the modules here import that package lazily.
"""
