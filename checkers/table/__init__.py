"""Judges the answers of the coprocessor in the workload ``table``.

The workload is a bank, and also has the bank's checkers. They ignore a select, because it names no account.
``ledger.py`` derives the accounts at the timestamp of a select from the transfers alone, and ``answers.py`` compares
one answer with these accounts.
"""
