"""A drill measures what each failure costs: one after another, each alone, under a load of payments.

A drill is an ordinary run of the workload ``payments``, with one more check that has a record.

- Within one run, ``feature.py`` starts ``rows.py``, which injects each failure. ``recovery.py`` then waits for the
  baseline, and ``harness/watch/`` reports what PD says. ``checkers/drill/`` computes the figures.
- Across runs, ``command.py`` repeats a drill, ``limits.py`` applies the limits, and ``compare.py`` compares two drills.
  ``parts.py`` joins the runs of one seed, because each disaster has a run of its own. ``versus.py`` plans two sides.

A row is a scenario. ``own_rows/`` has ours, ``row_files.py`` reads the user's, and ``failures.py`` plans them.
"""
