"""Measures what the faults of a lab have cost, with the code of the drill. No verdict depends on it.

``course.py`` says when the lab was calm and at which rate, and ``costs.py`` measures a group of faults.
"""
