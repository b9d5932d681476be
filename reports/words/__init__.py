"""Plain English for verdicts, faults, operations and settings. Screens and pages share it.

``verdicts.py`` has the headline. ``leading.py`` chooses the incident with which all reports begin.
"""
