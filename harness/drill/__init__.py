"""A drill measures what each failure costs: one after another, each alone, under a load of payments.

``feature.py`` carries out the failures within one run. ``command.py`` repeats such runs and applies the limits.
"""
