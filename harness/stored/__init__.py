"""The readers of stored files. Each kind of file has one module, whose steps bring an older file up to date.

No other code knows an older format. ``formats.py`` says how to add a step.
"""
